// Adapter for @confluentinc/schemaregistry.

import { createRequire } from 'node:module'
import { descriptors, orders } from '../orders.js'

const require = createRequire(import.meta.url)
const sr = require('@confluentinc/schemaregistry')
const { create, createFileRegistry, createMutableRegistry, fromJson } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')

const { VALUE } = sr.SerdeType
const MODES = {
  register: { autoRegisterSchemas: true },
  lookup: {},
  latest: { useLatestVersion: true },
  header: { autoRegisterSchemas: true, schemaIdSerializer: sr.HeaderSchemaIdSerializer }
}

export class ConfluentRegistry {
  static client = { name: 'confluent-javascript', lacks: {} }

  constructor (urls, { agent, password, token } = {}) {
    this.client = new sr.SchemaRegistryClient({
      baseURLs: urls,
      retriesWaitMs: 10,
      retriesMaxWaitMs: 100,
      createAxiosDefaults: { httpsAgent: agent },
      basicAuthCredentials: password && { credentialsSource: 'USER_INFO', userInfo: `alice:${password}` },
      bearerAuthCredentials: token && { credentialsSource: 'STATIC_TOKEN', token, logicalCluster: 'any', identityPoolId: 'any' }
    })
  }

  registerText (subject, format, schema) {
    return this.client.register(subject, { schemaType: format.type, schema })
  }

  async register (subject, format, name) {
    return this.client.register(subject, await this.#schema(format, name))
  }

  async #schema (format, name) {
    await this.registerText(format.address.subject, format, format.text('address'))
    return { schemaType: format.type, schema: format.text(name), references: [format.address] }
  }

  async serialize (topic, format, name, mode) {
    const headers = {}
    const value = format.name === 'protobuf'
      ? await this.#message(topic, name, mode, headers)
      : await this.#object(topic, format, name, mode, headers)
    return { value, headers: Object.entries(headers) }
  }

  #message (topic, name, mode, headers) {
    const files = createFileRegistry(fromJson(FileDescriptorSetSchema, { file: [descriptors.address, descriptors[name]] }))
    const type = files.getMessage('shop.Order')
    const serializer = new sr.ProtobufSerializer(this.client, VALUE, { ...MODES[mode], registry: createMutableRegistry(type) })
    return serializer.serialize(topic, create(type, orders[name]), headers)
  }

  // These serializers can only register a schema that they infer from the object, so they get an id.
  async #object (topic, format, name, mode, headers) {
    const { autoRegisterSchemas, ...options } = MODES[mode]
    const subject = `${topic}-value`
    if (autoRegisterSchemas) options.useSchemaId = await this.register(subject, format, name)
    if (mode === 'lookup') options.useSchemaId = await this.client.getId(subject, await this.#schema(format, name))
    const Serializer = format.name === 'avro' ? sr.AvroSerializer : sr.JsonSerializer
    return new Serializer(this.client, VALUE, { ...options, validate: true }).serialize(topic, orders[name], headers)
  }

  async deserialize (topic, format, { value, headers }) {
    const Deserializer = { avro: sr.AvroDeserializer, json: sr.JsonDeserializer, protobuf: sr.ProtobufDeserializer }[format.name]
    const order = await new Deserializer(this.client, VALUE, { validate: true }).deserialize(topic, value, Object.fromEntries(headers))
    // Protobuf messages name their type, and have a property for each absent field.
    return JSON.parse(JSON.stringify(order, (key, field) => key === '$typeName' || field === '' ? undefined : field))
  }

  versions (subject) {
    return this.client.getAllVersions(subject)
  }

  async textOf (id) {
    return (await this.client.getBySubjectAndId('', id)).schema
  }

  async latestId (subject) {
    return (await this.client.getLatestSchemaMetadata(subject)).id
  }
}
