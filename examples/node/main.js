// A lock and an election for Node.js 18 or later, without other packages.
//
// Start a cluster with "coordd cluster", and run "node main.js" in two terminals. One process works, and the other
// takes over when that one ends. To use the lock in your program, copy all but main. docs/locks.md explains it.
const { randomUUID } = require('node:crypto')
const { hostname } = require('node:os')
const { setTimeout: sleep } = require('node:timers/promises')

const endpoints = (process.env.COORDD_ENDPOINTS || '127.0.0.1:2379').split(',')
const ttlMs = 1000 * Number(process.env.TTL || 10) // a dead holder keeps the lock for this time
const timeoutMs = Math.min(2000, ttlMs / 4) // of each attempt of a call
let first = 0 // index of the endpoint that has answered last

/** @param {string} text */
const base64 = text => Buffer.from(text).toString('base64')

/** An error that a member has answered with. The request must not be repeated. */
class Refused extends Error {
  /** @param {{message: string, reason?: string}} answer */
  constructor({ message, reason }) {
    super(message)
    this.reason = reason
  }
}

/**
 * Calls the API. It tries one member after another, for about the TTL.
 * @param {string} path @param {object} request @returns {Promise<any>}
 */
async function call(path, request) {
  const headers = { 'Idempotency-Key': randomUUID() } // a write runs only once, even if it is sent again
  const init = { method: 'POST', headers, body: JSON.stringify(request) }
  const end = performance.now() + ttlMs
  for (let index = first; ; index = (index + 1) % endpoints.length) {
    const endpoint = endpoints[index], url = `${endpoint.includes('://') ? '' : 'http://'}${endpoint}/v3/${path}`
    try {
      const response = await fetch(url, { ...init, signal: AbortSignal.timeout(timeoutMs) })
      const answer = /** @type {any} */ (await response.json())
      if (response.ok) {
        first = index
        return answer
      }
      const overloaded = response.status === 429 && answer.reason !== 'no_space'
      throw response.status >= 500 || overloaded ? new Error(answer.message) : new Refused(answer)
    } catch (error) {
      if (error instanceof Refused) throw error
      if (performance.now() >= end) throw new Error(`no answer from ${endpoints.join(', ')}`, { cause: error })
    }
    await sleep(100)
  }
}

/**
 * Waits for a lock. With a value, the lock is an election, and others can read the value with leader.
 * @param {string} name
 * @param {(error: Error) => void} onLost must stop the work at once, because the next holder is about to start
 * @param {string} value
 */
async function lock(name, onLost, value = '') {
  let sent = performance.now(), deadline = 0, token = ''
  const { ID: lease } = await call('lease/grant', { TTL: ttlMs / 1000, name: `${hostname()} node[${process.pid}]` })
  const key = base64(`${name}/${BigInt(lease).toString(16)}`)
  const ended = new AbortController()
  /** @type {NodeJS.Timeout | undefined} */
  let timer

  /** @param {Error} error */
  function lose(error) {
    if (ended.signal.aborted) return
    ended.abort(error)
    if (token) onLost(error)
  }
  /** Throws an error if the lock may be lost. */
  function check() {
    if (performance.now() >= deadline) lose(new Error('no member has renewed the lease in time'))
    ended.signal.throwIfAborted()
  }
  /** Runs operations in a transaction, and throws an error instead if the lock is lost. @param {object[]} success */
  async function fenced(success) {
    check()
    const answer = await call('kv/txn', { compare: [{ key, target: 'CREATE', create_revision: token }], success })
    if (!answer.succeeded) lose(new Error('the key of the lock is gone'))
    ended.signal.throwIfAborted()
  }
  /** Renews the lease until the lock is lost or released. */
  async function renew() {
    for (;;) {
      // The lease lives for the TTL after its request was sent. The timer needs no member, which may be frozen.
      deadline = sent + ttlMs * 7 / 8
      clearTimeout(timer)
      timer = setTimeout(lose, deadline - performance.now(), new Error('no member has renewed the lease in time'))
      timer.unref()
      // Somebody may have deleted the key. Without a read, a member could compare old data.
      if (token) await fenced([{ request_range: { key } }])
      await sleep(Math.max(0, sent + ttlMs / 4 - performance.now()), undefined, { signal: ended.signal })
      sent = performance.now()
      const { result } = await call('lease/keepalive', { ID: lease })
      if (!result?.TTL) throw new Error('the lease has ended')
    }
  }
  /** Gives the lock to the next waiter. Stop the work first. */
  async function release() {
    ended.abort(new Error('the lock is released'))
    await call('lease/revoke', { ID: lease }).catch(() => {}) // otherwise the lease expires
  }

  renew().catch(lose)
  try {
    await call('kv/put', { key, lease, value: base64(value) }) // keeps the place in the queue between the calls below
    while (!token) {
      const won = await call('election/campaign', { name: base64(name), lease, value: base64(value) })
        .catch(error => { if (error instanceof Refused) throw error })
      check()
      token = won?.leader.rev ?? ''
    }
  } catch (error) {
    await release()
    throw error
  }
  /** Writes a key, unless the lock is lost. @param {string} to @param {string} text */
  const put = (to, text) => fenced([{ request_put: { key: base64(to), value: base64(text) } }])
  return { token: BigInt(token), check, put, release } // the fencing token grows with each holder
}

/** Returns the value of the leader of an election, or null if nobody leads. @param {string} name */
async function leader(name) {
  try {
    const { kv } = await call('election/leader', { name: base64(name) })
    return Buffer.from(kv.value ?? '', 'base64').toString()
  } catch (error) {
    if (error instanceof Refused && error.reason === 'election_no_leader') return null
    throw error
  }
}

async function main() {
  const name = process.argv[2] ?? 'jobs/report'
  console.log('leader:', await leader(name) ?? 'nobody')
  const held = await lock(name, error => {
    console.error('lost the lock:', error.message)
    process.exit(1)
  }, `${hostname()}:${process.pid}`)
  console.log(`working with token ${held.token}`)
  let working = true
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => { working = false })
  try {
    for (; working; await sleep(1000)) await held.put(`results/${name}`, `token ${held.token}`)
  } finally {
    await held.release()
  }
}

main()
