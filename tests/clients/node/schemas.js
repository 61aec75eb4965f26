// Serializers register, find and read schemas, also while a node is killed.

import { readFileSync } from 'node:fs'
import { Agent } from 'node:https'
import { formats, orders } from './orders.js'
import { made, readAll } from './reading.js'
import { control, equal, eventually, isTrue, nodes, unique } from './suite.js'

const URLS = process.env.ADDRESSES.split(',').map((address) => `http://${address}`)
const WRITERS = 3
let turns = 0

// Each client prefers the next node, so writes and the reads after them use different nodes.
function connect (Registry, urls = URLS) {
  const first = turns++ % urls.length
  return new Registry([...urls.slice(first), ...urls.slice(0, first)])
}

function schemaId ({ value }) {
  equal(0, value[0], 'magic byte')
  return value.readInt32BE(1)
}

// The HTTP status of a call, or the error if it has none.
const status = (call) => call.then(() => 200, (error) => error.status ?? error)

async function send (kafka, topic, records) {
  const producer = await kafka.producer()
  await producer.send(topic, 0, records)
  await producer.close()
}

async function readOrders (Registry, kafka, topic, format) {
  const registry = connect(Registry)
  return Promise.all((await readAll(kafka, topic)).map((record) => registry.deserialize(topic, format, record)))
}

async function evolution (format, Registry, kafka) {
  const topic = await made(kafka, 'schema')
  const write = (name) => connect(Registry).serialize(topic, format, name, 'register')
  await send(kafka, topic, [await write('first'), await write('second')])
  equal(409, await status(write('incompatible')), 'status of an incompatible schema')
  equal([1, 2], await connect(Registry).versions(`${topic}-value`), 'versions')
  equal([orders.first, orders.second], await readOrders(Registry, kafka, topic, format), 'orders')
}

async function lookup (format, Registry, kafka) {
  const topic = await made(kafka, 'lookup')
  const write = (name, mode) => connect(Registry).serialize(topic, format, name, mode)
  equal(404, await status(write('first', 'lookup')), 'status of an unknown schema')
  const ids = [schemaId(await write('first', 'register')), await connect(Registry).register(`${topic}-value`, format, 'second')]
  const records = [await write('first', 'lookup'), await write('second', 'latest')]
  equal(ids, records.map(schemaId), 'ids')
  await send(kafka, topic, records)
  equal([orders.first, orders.second], await readOrders(Registry, kafka, topic, format), 'orders')
}

async function header (format, Registry, kafka) {
  const topic = await made(kafka, 'header')
  const record = await connect(Registry).serialize(topic, format, 'second', 'header')
  equal(['__value_schema_id'], record.headers.map(([key]) => key), 'headers')
  await send(kafka, topic, [record])
  equal([orders.second], await readOrders(Registry, kafka, topic, format), 'orders')
}

// The REST proxy decodes the serializer's record, and the deserializer that of the proxy.
async function restProxy (format, Registry, kafka) {
  const topic = await made(kafka, 'rest')
  const record = await connect(Registry).serialize(topic, format, 'second', 'register')
  await send(kafka, topic, [record])
  const url = `${URLS[0]}/topics/${topic}`
  const written = await fetch(url, {
    method: 'POST',
    headers: { 'Content-Type': `application/vnd.kafka.${format.name.replace('json', 'jsonschema')}.v2+json` },
    body: JSON.stringify({ value_schema_id: schemaId(record), records: [{ value: orders.second }] })
  })
  equal(200, written.status, `status of ${await written.text()}`)
  const expected = [orders.second, orders.second]
  equal(expected, await readOrders(Registry, kafka, topic, format), 'orders')
  const read = await (await fetch(`${url}/partitions/0/records?offset=0`)).json()
  equal(expected, read.map(({ value }) => value), 'orders of the REST proxy')
}

// Uses no topic, so that it also works while the bootstrap node is down.
async function roundTrip (format, connect) {
  const topic = unique('trip')
  const record = await connect().serialize(topic, format, 'first', 'register')
  equal(orders.first, await connect().deserialize(topic, format, record), 'order')
}

async function logIn ([kind, url, right, wrong], Registry) {
  const connect = (secret) => {
    const own = kind === 'certificate' ? { key: readFileSync(secret), cert: readFileSync(secret) } : {}
    const agent = new Agent({ ca: readFileSync(process.env.AUTHORITY), ...own })
    return new Registry([url], { agent, ...{ basic: { password: secret }, bearer: { token: secret } }[kind] })
  }
  await roundTrip(formats[0], () => connect(right))
  const got = await status(connect(wrong).latestId(formats[0].address.subject))
  isTrue(kind === 'certificate' ? got !== 200 : got === 401, `status with a wrong secret: ${got}`)
}

// Registers a new schema, and retries after temporary errors.
function registerNew (Registry, format, ids) {
  const name = unique('Address').replace('-', '')
  return eventually('a registration', async () => {
    try {
      return ids.set(name, await connect(Registry).registerText(name, format, format.text('address').replace('Address', name)))
    } catch (error) {
      // The client of kafkajs reports a lost connection with status 400.
      if (!(error.status >= 500 || /ECONN|EPIPE|socket hang up/.test(error.message))) throw error
      return false
    }
  })
}

async function killWhileRegistering (Registry, format, ids) {
  let enough = false
  const writers = Promise.all(Array.from({ length: WRITERS }, async () => {
    while (!enough) await registerNew(Registry, format, ids)
  }))
  const waitForMore = (what, goal = ids.size + 10) => Promise.race([writers, eventually(what, () => ids.size >= goal)])
  try {
    await waitForMore('registrations before the kill')
    await control('kill9')
    if (nodes === 1) await control('start')
    await waitForMore('registrations after the kill')
  } finally {
    enough = true
  }
  await writers
}

async function liveUrls () {
  const answers = await Promise.allSettled(URLS.map((url) => fetch(`${url}/schemas/types`)))
  return URLS.filter((_, i) => answers[i].status === 'fulfilled')
}

// Kills a node for each format. In a cluster of three, one of them leads the schemas' topic.
async function kill9 (Registry) {
  const ids = new Map()
  for (const format of formats) {
    await killWhileRegistering(Registry, format, ids)
    const urls = Registry.takesOneUrl ? await liveUrls() : URLS
    await roundTrip(format, () => connect(Registry, urls))
    await control('start')
  }
  equal(ids.size, new Set(ids.values()).size, 'distinct ids')
  for (const url of URLS) {
    const registry = new Registry([url])
    for (const [name, id] of ids) {
      isTrue((await registry.textOf(id)).includes(name), `${url}: ${id} is not ${name}`)
      equal(id, await registry.latestId(name), `${url}: id of ${name}`)
    }
  }
}

const logins = process.env.HTTP_LOGINS.split('\n').map((line) => line.split('\t'))

// Each test has a name, the capability that it needs, and a function of the adapter's class and a Kafka client.
export const schemas = [
  ...formats.flatMap((format) => [
    [`schema-${format.name}`, 'schema-registry', evolution.bind(null, format)],
    [`schema-lookup-${format.name}`, 'schema-registry', lookup.bind(null, format)],
    [`schema-header-${format.name}`, 'schema-registry', header.bind(null, format)],
    [`schema-rest-${format.name}`, 'rest-proxy', restProxy.bind(null, format)]
  ]),
  ...logins.map((login) => [`schema-login-${login[0]}`, 'http-logins', logIn.bind(null, login)]),
  ['schema-kill9', 'schema-registry', kill9]
]
