// Runs tests in sequence and prints each result. See harness/suite.py for the format.

import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual, inspect } from 'node:util'

const PATIENCE = 60_000
export const quick = Boolean(process.env.QUICK)
// The size of the cluster. Each topic has a replica on every node.
export const nodes = Number(process.env.NODES ?? 1)

export class Suite {
  constructor (client) {
    this.client = client
    this.match = new RegExp(process.env.MATCH ?? '')
    this.done = (process.env.DONE ?? '').split(',')
    this.capabilities = (process.env.CAPABILITIES ?? '').split(',')
  }

  async promise (name, check, needs) {
    if (this.client.lacks[name]) return this.skip(name, this.client.lacks[name])
    if (needs && !this.capabilities.includes(needs)) return this.skip(name, `the broker lacks ${needs}`)
    if (!this.#wanted(name)) return
    // A node that was killed during the previous test may still be down.
    if (nodes > 1) await control('start')
    this.#say('start', name)
    try {
      await check(this.client)
      this.#say('pass', name)
    } catch (error) {
      console.error(inspect(error, { depth: 10 }))
      this.#say('fail', name, `${told(error)} (${place(error)})`)
    }
  }

  skip (name, why) {
    if (this.#wanted(name)) this.#say('skip', name, why)
  }

  #wanted (name) {
    return this.match.test(`${this.client.name} ${name}`) && !this.done.includes(`${this.client.name}/${name}`)
  }

  #say (verdict, name, note) {
    const words = [`::${verdict}`, this.client.name, name]
    if (note) words.push(note.replace(/\s+/g, ' '))
    process.stdout.write(words.join('\t') + '\n')
  }
}

// Formats an error with its causes, outermost first, because clients wrap the broker's error.
function told (error) {
  const causes = [...(error?.errors ?? []), error?.cause].filter(Boolean).map(told)
  const own = error instanceof Error ? `${error.name}: ${error.message}` : brief(error)
  return causes.length ? `${own} [${[...new Set(causes)].join('; ')}]` : own
}

function place (error) {
  const line = (error.stack ?? '').split('\n').find((line) => line.includes('/node/') && !/suite\.js|node_modules/.test(line))
  return line?.match(/([\w.]+:\d+):\d+/)?.[1] ?? '?'
}

export function isTrue (truth, what) {
  if (!truth) throw new Error(what)
}

export function equal (expected, got, what) {
  isTrue(isDeepStrictEqual(expected, got), `${what}: expected ${brief(expected)}, got ${brief(got)}`)
}

// Asserts that a call fails with this Kafka error code.
export async function refused (code, call, what) {
  let answer
  try {
    answer = await call()
  } catch (error) {
    equal(code, codes(error)[0], `${what} (${error.message})`)
    return
  }
  throw new Error(`${what} was not refused: ${brief(answer)}`)
}

// Kafka's error codes in an error of either client, from the outside in.
export function codes (error) {
  if (!error || typeof error !== 'object') return []
  const own = [error.code, error.apiCode].filter((code) => Number.isInteger(code))
  const inner = [...(error.errors ?? []), error.cause].flatMap((one) => codes(one))
  return [...own, ...inner]
}

// Polls until the condition holds, or fails after `limit` milliseconds.
export async function eventually (what, condition, limit = PATIENCE) {
  const deadline = Date.now() + limit
  while (!(await condition())) {
    isTrue(Date.now() < deadline, `not within ${limit / 1000} s: ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
}

export function unique (stem) {
  return `${stem}-${randomBytes(4).toString('hex')}`
}

// Requests restart, stop, start or kill9. After a start, waits until the broker responds.
export async function control (verb) {
  const answer = await fetch(`${process.env.BROKER_CONTROL}/${verb}`, { method: 'POST' })
  isTrue(answer.ok, `broker control ${verb}: ${await answer.text()}`)
}

// Waits until all nodes of a cluster know the changes so far.
export async function settle () {
  if (nodes > 1) await control('settle')
}

function brief (value) {
  const text = inspect(value, { depth: 4, breakLength: Infinity, maxArrayLength: 20 })
  return text.length > 300 ? text.slice(0, 300) + '…' : text
}
