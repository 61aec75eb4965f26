// The schemas and values of ../schemas, for the adapters of the serializers.

import { readFileSync } from 'node:fs'

const file = (name) => readFileSync(`${process.env.SCHEMAS}/${name}`, 'utf8')

export const orders = JSON.parse(file('orders.json'))
export const descriptors = JSON.parse(file('descriptors.json'))

// `reference` is the name under which an order refers to the address.
function format (name, extension, reference) {
  return {
    name,
    type: name.toUpperCase(),
    text: (stem) => file(`${stem}.${extension}`),
    address: { name: reference, subject: `address.${extension}`, version: 1 }
  }
}

export const formats = [
  format('avro', 'avsc', 'shop.Address'),
  format('json', 'json', 'https://example.com/address.json'),
  format('protobuf', 'proto', 'address.proto')
]
