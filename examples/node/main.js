// A lock and an election for Node.js 26 or later, without other packages.
//
// Start a cluster with "coordd cluster", and run "node main.js" in two terminals. One process works, and the other
// takes over when that one ends. To use the lock in your program, copy all but main. docs/locks.md explains it.
// It reads these variables:
//
//   COORDD_ENDPOINTS                        addresses of all members, separated by commas
//   COORDD_CREDENTIALS                      folder of "coordd credentials", which may be renewed at any time
//   COORDD_CACERT, COORDD_CERT, COORDD_KEY  PEM files instead of those in that folder
//   COORDD_USER, COORDD_PASSWORD            login with a password; COORDD_USER may also be name:password
const { randomUUID, X509Certificate } = require('node:crypto')
const { readFileSync } = require('node:fs')
const http = require('node:http')
const https = require('node:https')
const { hostname } = require('node:os')
const { text: readText } = require('node:stream/consumers')
const { setTimeout: sleep } = require('node:timers/promises')
const { createSecureContext } = require('node:tls')

const endpoints = (process.env.COORDD_ENDPOINTS || '127.0.0.1:2379').split(',')
const ttlMs = 1000 * Number(process.env.TTL || 10) // a dead holder keeps the lock for this time
const timeoutMs = Math.min(2000, ttlMs / 4) // of each attempt of a call
const tlsPatienceMs = 2000 // all members may refuse TLS for this time, because they may not know new credentials yet
const { COORDD_CREDENTIALS, COORDD_CACERT, COORDD_CERT, COORDD_KEY, COORDD_USER, COORDD_PASSWORD } = process.env
const tlsFiles = [[COORDD_CACERT, 'ca.pem'], [COORDD_CERT, 'cert.pem'], [COORDD_KEY, 'key.pem']]
  .map(([file, name]) => file || COORDD_CREDENTIALS && `${COORDD_CREDENTIALS}/${name}`)
const needsLogin = /invalid auth token|revision of auth store is old|user name is empty/

let first = 0 // index of the endpoint that has answered last
/** By URL. A token is empty if authentication is off. @type {Map<string, string>} */
const tokens = new Map()
/** The last error of each URL and of the files, until they work again. @type {Map<string, string>} */
const failures = new Map()
/** The last usable contents of tlsFiles. @type {{ca?: string, cert?: string, key?: string} | undefined} */
let loaded

/** @param {string} text */
const base64 = text => Buffer.from(text).toString('base64')

/** The cluster has refused a request or the credentials. The request must not be repeated. */
class Refused extends Error {
  /** @param {{message: string, reason?: string}} answer */
  constructor({ message, reason }) {
    super(message)
    this.reason = reason
  }
}

/** Returns the present files for TLS, or the former ones while they are being replaced. */
function tlsOptions() {
  if (!tlsFiles.some(Boolean)) return undefined
  if (!tlsFiles[1] !== !tlsFiles[2]) throw new Error('set both COORDD_CERT and COORDD_KEY')
  try {
    const [ca, cert, key] = tlsFiles.map(file => file ? readFileSync(file, 'utf8') : undefined)
    if (ca !== loaded?.ca || cert !== loaded?.cert || key !== loaded?.key) {
      if ([ca, cert, key].includes('')) throw new Error('a file is empty')
      if (ca) new X509Certificate(ca) // the next line ignores a damaged CA
      createSecureContext({ ca, cert, key })
      loaded = { ca, cert, key }
    }
    failures.delete('files')
  } catch (error) {
    failures.set('files', `cannot use ${tlsFiles.filter(Boolean).join(', ')}: ${error}`)
    if (!loaded) throw new Error(failures.get('files'), { cause: error })
  }
  return loaded
}

/**
 * Returns the URL of a member. Only an explicit http:// lets a password travel unencrypted.
 * @param {string} endpoint @param {boolean} tls
 */
function urlOf(endpoint, tls) {
  endpoint = endpoint.trim().replace(/\/+$/, '')
  if (!endpoint.includes('://')) {
    if (tls || !COORDD_USER) return `${tls ? 'https' : 'http'}://${endpoint}`
    throw new Error(`write https://${endpoint}, or http://${endpoint} to send the password unencrypted`)
  }
  if (!tls || /^https:/i.test(endpoint)) return endpoint
  throw new Error(`${endpoint} is unencrypted, but there are files for TLS: write https://`)
}

/** Returns the error in a response. @param {number} status @param {string} text */
function refusalIn(status, text) {
  try {
    const answer = JSON.parse(text)
    return new Refused(answer.message ? answer : answer.error) // a stream wraps its error
  } catch { // the answer of a proxy
    return new Refused({ message: `status ${status}: ${text.slice(0, 200).trim()}` })
  }
}

/**
 * Sends one request to one member. After an error other than Refused, it may be sent again.
 * @param {string} url @param {string} path @param {object} request @param {http.OutgoingHttpHeaders} headers
 * @returns {Promise<any>}
 */
async function post(url, path, request, headers) {
  const options = { ...tlsOptions(), method: 'POST', headers, signal: AbortSignal.timeout(timeoutMs) }
  /** @type {http.IncomingMessage} */
  const response = await new Promise((resolve, reject) => { // fetch takes no certificates
    const protocol = /^https:/i.test(url) ? https : http
    protocol.request(`${url}/v3/${path}`, options, resolve).on('error', reject).end(JSON.stringify(request))
  })
  const status = response.statusCode ?? 0, text = await readText(response)
  if (status === 200) return JSON.parse(text)
  const refused = refusalIn(status, text), overloaded = status === 429 && refused.reason !== 'no_space'
  if (COORDD_USER && needsLogin.test(refused.message)) tokens.delete(url)
  else if (status < 500 && !overloaded || refused.message.includes('authentication failed')) throw refused
  throw new Error(refused.message)
}

/** Returns the header with the token for a member, and logs in there if necessary. @param {string} url */
async function login(url) {
  if (COORDD_USER && !tokens.has(url)) {
    const [name, password] = COORDD_PASSWORD ? [COORDD_USER, COORDD_PASSWORD] : COORDD_USER.split(/:(.*)/s)
    const answer = await post(url, 'auth/authenticate', { name, password }, {}).catch(error => {
      if (!(error instanceof Refused)) throw error
      if (error.message.endsWith('authentication is not enabled')) return { token: '' }
      throw new Refused({ message: `${error.message}: check COORDD_USER and COORDD_PASSWORD` })
    })
    tokens.set(url, answer.token)
  }
  return tokens.get(url) ? { Authorization: tokens.get(url) } : {}
}

/** Adds the last failures to a message. @param {string} problem */
const explain = problem => problem + [...failures].map(([url, failure]) => `\n  ${url}: ${failure}`).join('')

/**
 * Calls the API. It tries one member after another, for about the TTL.
 * @param {string} path @param {object} request @returns {Promise<any>}
 */
async function call(path, request) {
  const tls = Boolean(tlsOptions()), urls = endpoints.map(endpoint => urlOf(endpoint, tls))
  const headers = { 'Idempotency-Key': randomUUID() } // a write runs only once, even if it is sent again
  const start = performance.now()
  const distrusted = new Set() // the URLs with which TLS has failed
  for (let index = first; ; index = (index + 1) % urls.length) {
    const url = urls[index]
    try {
      const answer = await post(url, path, request, { ...headers, ...await login(url) })
      first = index
      failures.delete(url)
      return answer
    } catch (error) {
      if (error instanceof Refused) throw error
      const { code = '', message } = /** @type {NodeJS.ErrnoException} */ (error), waited = performance.now() - start
      // A refusal sometimes arrives as a broken connection.
      if (!distrusted.has(url)) failures.set(url, code === 'ABORT_ERR' ? 'timed out' : message.trim() || code)
      if (/SSL|CERT|SIGNATURE|EPROTO/.test(code)) distrusted.add(url)
      if (urls.every(each => distrusted.has(each)) && waited >= tlsPatienceMs) {
        const problem = 'TLS fails with all members: check or renew the certificates (COORDD_CREDENTIALS)'
        throw new Refused({ message: explain(problem) })
      }
      if (waited >= ttlMs) throw new Error(explain(`no answer from ${endpoints.join(', ')}`), { cause: error })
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
  let reported = '' // the last key that was reported as data

  /** @param {Error} error */
  function lose(error) {
    if (ended.signal.aborted) return
    ended.abort(error)
    if (token) onLost(error)
  }
  const expire = () => lose(new Error(explain('no member has renewed the lease in time')))
  /** Throws an error if the lock may be lost. */
  function check() {
    if (performance.now() >= deadline) expire()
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
      timer = setTimeout(expire, deadline - performance.now())
      timer.unref()
      // Somebody may have deleted the key. Without a read, a member of 0.9.0 could compare old data.
      if (token) await fenced([{ request_range: { key } }])
      await sleep(Math.max(0, sent + ttlMs / 4 - performance.now()), undefined, { signal: ended.signal })
      sent = performance.now()
      const { result } = await call('lease/keepalive', { ID: lease })
      if (!result?.TTL) throw new Error('the lease has ended')
    }
  }
  /** Warns if the first key of the queue is no holder. The key of a holder ends with its lease. */
  async function reportData() {
    const { kv } = await call('election/leader', { name: base64(name) })
    const found = Buffer.from(kv.key, 'base64').toString()
    if (found === reported || kv.lease && found.endsWith(`/${BigInt(kv.lease).toString(16)}`)) return
    reported = found
    const quoted = JSON.stringify(found).replace(/\p{C}/gu, '?')
    console.warn(`the key ${quoted} is data, but blocks the lock: use a name that has no keys below it`)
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
      await reportData().catch(() => {}) // the campaign reports errors
      check()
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
    for (; working; await sleep(1000)) await held.put(`${name}.result`, `token ${held.token}`)
  } finally {
    await held.release()
  }
}

main()
