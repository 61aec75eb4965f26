// Clients with the right password, token or certificate write and read, and others do not.

import { readFileSync } from 'node:fs'
import { made, readAll, sendNumbers, values } from './reading.js'
import { equal, isTrue } from './suite.js'

// Uses a second client of the same kind, which logs in.
async function loggedIn (client, { address, protocol, mechanism }, secret, use) {
  const own = mechanism ? {} : { key: readFileSync(secret), cert: readFileSync(secret) }
  const tls = protocol === 'SASL_PLAINTEXT' ? undefined : { ca: [readFileSync(process.env.AUTHORITY)], ...own }
  const other = new client.constructor(address, { tls, mechanism, secret })
  try {
    return await use(other)
  } finally {
    await other.close()
  }
}

// Builds the test for a line of LOGINS; see harness/credentials.py.
function promise (line) {
  const [name, address, protocol, mechanism, right, wrong] = line.split('\t')
  const login = { address, protocol, mechanism }
  return [name, async (client) => {
    const topic = await made(client, 'login')
    await loggedIn(client, login, right, async (alice) => {
      await sendNumbers(alice, topic, 0, 1)
      equal(['0'], values(await readAll(alice, topic)), 'records')
    })
    const accepted = await loggedIn(client, login, wrong, (stranger) => stranger.topics()).then(() => true, () => false)
    isTrue(!accepted, 'the broker accepted a wrong secret')
  }]
}

export const logins = Object.fromEntries(process.env.LOGINS.split('\n').map(promise))
