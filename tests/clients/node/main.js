// Runs the tests with the Node clients: kafkajs and @platformatic/kafka.
//
// Each test is written once, against the adapters. An adapter lists what its client does not support.

import { admins } from './admins.js'
import { ConfluentRegistry } from './adapters/confluent-registry.js'
import { Kafkajs } from './adapters/kafkajs.js'
import { KafkajsRegistry } from './adapters/kafkajs-registry.js'
import { Platformatic } from './adapters/platformatic.js'
import { durability } from './durability.js'
import { errors } from './errors.js'
import { groups } from './groups.js'
import { logins } from './logins.js'
import { offsets } from './offsets.js'
import { records } from './records.js'
import { schemas } from './schemas.js'
import { Suite } from './suite.js'
import { text } from './text.js'
import { transactions } from './transactions.js'

const promises = { ...records, ...durability, ...groups, ...offsets, ...admins, ...errors, ...text, ...transactions }

// A client's background task may fail late. Only log it: if it matters, the current test fails too.
process.on('unhandledRejection', (error) => console.error('unhandled rejection:', error))

for (const adapter of [Kafkajs, Platformatic]) {
  const client = new adapter(process.env.BOOTSTRAP)
  const suite = new Suite(client)
  for (const [name, check] of Object.entries(promises)) {
    await suite.promise(name, check, name in transactions ? 'transactions' : undefined)
  }
  for (const [name, check] of Object.entries(logins)) await suite.promise(name, check, 'sasl')
  await client.close()
}

// kafkajs transfers the records of both serializer libraries.
const kafka = new Kafkajs(process.env.BOOTSTRAP)
for (const Registry of [KafkajsRegistry, ConfluentRegistry]) {
  const suite = new Suite(Registry.client)
  for (const [name, needs, check] of schemas) await suite.promise(name, () => check(Registry, kafka), needs)
}
await kafka.close()

// Report Confluent's Kafka client as skipped, so that the results show why it is not tested.
new Suite(ConfluentRegistry.client).skip(
  'kafka-protocol',
  'its install downloads a binary or builds librdkafka, which Python and Rust exercise'
)
process.exit(0)
