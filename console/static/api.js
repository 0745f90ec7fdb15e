// Calls of the routes below api/, with the credentials of the user.

/** @import { Bytes } from "./text.js" */

/**
 * @typedef {object} Session
 * @property {boolean} readOnly
 * @property {boolean} auth whether authentication is enabled
 * @property {boolean} [local] whether this is "coordd console"
 * @property {string} user
 * @property {boolean} root whether the user may do everything
 * @property {boolean} [byCertificate] whether the user has not logged in, and so cannot change users, roles and leases
 * @property {string} revision of users and roles
 * @property {string[]} [roles]
 * @property {{from?: string, to?: string}[]} [writable]
 */

/**
 * Version is a version of a key. Revisions and ids are decimal strings, because they can exceed 53 bits.
 * @typedef {{value: Bytes, revision: string, created: string, version: string, lease: string}} Version
 */

/**
 * Revision summarizes what one revision has changed. Keys are base64, and version 0 is a deletion.
 * @typedef {{revision: string, time?: import("./text.js").Moment, puts: number, deletes: number,
 *   changes: {key: string, version: number, size: number, expired?: boolean}[]}} Revision
 */

/** An error of the API, with its gRPC code. */
export class APIError extends Error {
  /** @param {string} message @param {number} code */
  constructor(message, code) {
    super(message.replace(/^(etcdserver|coordd): /, ""));
    this.code = code;
    this.denied = code === 7;
    this.unavailable = code === 4 || code === 14;
    this.needsLogin = code === 16 || /^etcdserver: (user name is empty|revision of auth store is old)/.test(message);
  }
}

// "coordd console" prints an address with a secret. The secret ends with that process, so other tabs may use it.
if (/^#secret=\w{1,64}$/.test(location.hash)) {
  localStorage.setItem("coordd-secret", location.hash.slice("#secret=".length));
  history.replaceState(null, "", location.pathname);
}

/** Receives the event "login" when the user has to log in. */
export const events = new EventTarget();

/** The time in milliseconds after which a call counts as lost. A member that runs ends each call earlier, see console.go. */
const callLimit = 30_000;

/** The time in milliseconds after which a silent stream of changes counts as broken. It spans several beats, see changes.go. */
const beatLimit = 10_000;

/** Returns the error of a request without a whole response. */
const noAnswer = () => new APIError(`${location.host} does not answer`, 14);

/**
 * Waits for a step of a request, and aborts the request if that takes too long. A browser waits forever for a frozen member.
 * @template T
 * @param {number} limit in milliseconds @param {AbortController} request @param {Promise<T>} step
 */
function within(limit, request, step) {
  const timer = setTimeout(() => request.abort(), limit);
  return step.finally(() => clearTimeout(timer));
}

/** Returns a signal that also ends with a request. @param {AbortController} request @param {AbortSignal} [signal] */
const either = (request, signal) => (signal ? AbortSignal.any([request.signal, signal]) : request.signal);

/** The password stays in memory, to replace an expired token. */
let password = "";

/** @type {Promise<void> | null} */
let renewal = null;

/** Returns the name with which the user has logged in, or "". */
export const loginName = () => sessionStorage.getItem("coordd-user") ?? "";

/** @param {string} route @param {object} body @param {AbortSignal} [signal] */
async function post(route, body, signal) {
  /** @type {Record<string, string>} */
  const headers = { "Content-Type": "application/json", "Coordd-Console": encodeURIComponent(loginName()) };
  const token = sessionStorage.getItem("coordd-token"), secret = localStorage.getItem("coordd-secret");
  if (token) headers.Authorization = token;
  if (secret) headers["Coordd-Secret"] = secret;
  let response;
  try {
    response = await fetch("api/" + route, { method: "POST", headers, body: JSON.stringify(body), signal });
  } catch {
    throw noAnswer();
  }
  if (response.ok) return response;
  const text = await response.text();
  const error = response.headers.get("Content-Type") === "application/json" ? JSON.parse(text) : { message: text.slice(0, 500), code: 14 };
  throw new APIError(error.code === 4 ? "the cluster has not answered in time" : error.message, error.code);
}

/** @param {string} name @param {string} secret @param {AbortSignal} [signal] */
async function authenticate(name, secret, signal) {
  const { token } = await (await post("v3/auth/authenticate", { name, password: secret }, signal)).json();
  sessionStorage.setItem("coordd-token", token);
}

/** Is post, with a new token if that is needed and possible. @type {typeof post} */
async function send(route, body, signal) {
  try {
    // A login needs a quorum, so the overview also accepts the password.
    const direct = route === "overview" && !sessionStorage.getItem("coordd-token");
    return await post(route, direct ? { password } : body, signal);
  } catch (error) {
    if (!(error instanceof APIError && error.needsLogin)) throw error;
    if (!password) {
      if (!signal?.aborted) events.dispatchEvent(new Event("login"));
      throw error;
    }
  }
  if (route === "overview") return post(route, { password }, signal);
  try {
    await (renewal ??= authenticate(loginName(), password, AbortSignal.timeout(callLimit)).finally(() => (renewal = null)));
  } catch (error) {
    if (error instanceof APIError && !error.unavailable) {
      password = "";
      events.dispatchEvent(new Event("login"));
    }
    throw error;
  }
  return post(route, body, signal);
}

/** Calls a route and returns its JSON. @param {string} route @param {object} body @param {AbortSignal} [signal] @returns {Promise<any>} */
export async function call(route, body, signal) {
  const request = new AbortController();
  return within(callLimit, request, send(route, body, either(request, signal)).then((response) => response.json().catch(() => Promise.reject(noAnswer()))));
}

/** Logs in. Without a quorum, the member only verifies the password, and a later call fetches the token. @param {string} name @param {string} secret */
export async function logIn(name, secret) {
  logOut();
  sessionStorage.setItem("coordd-user", name);
  try {
    await authenticate(name, secret, AbortSignal.timeout(2000)).catch((error) => {
      if (error instanceof APIError && !error.unavailable) throw error;
      return post("overview", { password: secret }, AbortSignal.timeout(callLimit));
    });
    password = secret;
  } catch (error) {
    logOut();
    throw error;
  }
}

export function logOut() {
  password = "";
  sessionStorage.removeItem("coordd-token");
  sessionStorage.removeItem("coordd-user");
}

/**
 * Calls a route that writes lines of JSON, and iterates over them.
 * @param {string} route @param {object} body @param {AbortSignal} signal @param {number} silence the longest time without data, in milliseconds
 */
export async function* lines(route, body, signal, silence = 2 * callLimit) {
  const request = new AbortController();
  const reader = (await within(callLimit, request, send(route, body, either(request, signal)))).body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; reader;) {
    const { value, done } = await within(silence, request, reader.read()).catch(() => {
      throw new APIError(`the connection to ${location.host} has broken`, 14);
    });
    if (done) return;
    const whole = (rest + value).split("\n");
    rest = whole.pop() ?? "";
    for (const line of whole) yield JSON.parse(line);
  }
}

/**
 * Calls changed at the start of a stream, and after changes of a key or a prefix, until the stream ends.
 * @param {Bytes} key @param {boolean} prefix @param {AbortSignal} signal @param {() => void} changed
 */
export async function follow(key, prefix, signal, changed) {
  for await (const line of lines("changes", { key: btoa(key), prefix }, signal, beatLimit)) if (line) changed();
}

/** @param {any} kv @returns {Version | null} */
const versionOf = (kv) =>
  kv ? { value: atob(kv.value ?? ""), revision: kv.mod_revision, created: kv.create_revision, version: kv.version, lease: kv.lease ?? "" } : null;

/** Returns a key at a revision, or null if it does not exist. "0" is the current one. @param {Bytes} key @param {string} revision @param {AbortSignal} [signal] */
export async function read(key, revision, signal) {
  return versionOf((await call("v3/kv/range", { key: btoa(key), revision }, signal)).kvs?.[0]);
}

/** The error of a write whose key has another version than the user has seen. */
export class Conflict extends Error {
  /** @param {Version | null} current */
  constructor(current) {
    super(current ? `The key was changed in revision ${current.revision}. Nothing was written.` : "The key was deleted. Nothing was written.");
    this.current = current;
  }
}

/** The error of a write with a lease that no longer exists. */
export class LeaseEnded extends Error {}

/**
 * Replaces the version seen of a key by next, or throws a Conflict with the current version. null stands for a missing key.
 * @param {{key: Bytes, seen: Version | null, next: {value: Bytes, lease: string} | null}} change
 */
export async function write({ key, seen, next }) {
  const response = await call("v3/kv/txn", {
    compare: [{ key: btoa(key), target: "MOD", mod_revision: seen?.revision ?? "0" }],
    success: [next ? { request_put: { key: btoa(key), value: btoa(next.value), lease: next.lease || "0" } } : { request_delete_range: { key: btoa(key) } }],
    failure: [{ request_range: { key: btoa(key) } }],
  }).catch((error) => {
    if (/lease not found/.test(error.message)) throw new LeaseEnded("The lease of this version has ended. Nothing was written. Without the lease, the key stays until it is deleted.");
    throw error.unavailable ? new APIError(`${error.message}. The change may still take place`, error.code) : error;
  });
  if (!response.succeeded) throw new Conflict(versionOf(response.responses[0].response_range.kvs?.[0]));
}

/** Reports whether the user may write a key. @param {Session | undefined} session @param {Bytes} key */
export function mayWrite(session, key) {
  return !session?.readOnly && (session?.writable ?? []).some((s) => atob(s.from ?? "") <= key && (!s.to || key < atob(s.to)));
}
