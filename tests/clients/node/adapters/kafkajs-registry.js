// Adapter for @kafkajs/confluent-schema-registry.

import { createRequire } from 'node:module'
import { orders } from '../orders.js'

const { SchemaRegistry } = createRequire(import.meta.url)('@kafkajs/confluent-schema-registry')

const NO_HEADER = 'the registry client of kafkajs has no schema id in a header'

export class KafkajsRegistry {
  static takesOneUrl = true
  static client = {
    name: 'kafkajs',
    lacks: {
      'schema-header-avro': NO_HEADER,
      'schema-header-json': NO_HEADER,
      'schema-header-protobuf': NO_HEADER,
      'schema-rest-protobuf': 'the registry client of kafkajs omits the message index of Protobuf'
    }
  }

  constructor ([host], { agent, password, token } = {}) {
    const bearer = () => ({ request: (request) => request.enhance({ headers: { Authorization: `Bearer ${token}` } }) })
    this.client = new SchemaRegistry({
      host,
      agent,
      auth: password && { username: 'alice', password },
      middlewares: token ? [bearer] : [],
      retry: { retries: 0 }
    })
  }

  async registerText (subject, format, schema, references) {
    return (await this.client.register({ type: format.type, schema, references }, { subject })).id
  }

  async register (subject, format, name) {
    await this.registerText(format.address.subject, format, format.text('address'))
    return this.registerText(subject, format, format.text(name), [format.address])
  }

  async serialize (topic, format, name, mode) {
    const subject = `${topic}-value`
    const id = await {
      // The lookup by schema omits the references, so this one is by version.
      lookup: () => this.client.getRegistryId(subject, Object.keys(orders).indexOf(name) + 1),
      latest: () => this.latestId(subject),
      register: () => this.register(subject, format, name)
    }[mode]()
    return { value: await this.client.encode(id, orders[name]), headers: [] }
  }

  async deserialize (_topic, _format, { value }) {
    return JSON.parse(JSON.stringify(await this.client.decode(value)))
  }

  // The client cannot list versions, but they have no gaps.
  async versions (subject) {
    const { version } = (await this.client.api.Subject.latestVersion({ subject })).data()
    return Array.from({ length: version }, (_, i) => i + 1)
  }

  async textOf (id) {
    return (await this.client.api.Schema.find({ id })).data().schema
  }

  latestId (subject) {
    return this.client.getLatestSchemaId(subject)
  }
}
