// Bytes, numbers and times as text.

/**
 * Bytes is a string with one character for each byte, as atob returns it. Keys and values have this
 * type, because they need not be UTF-8.
 * @typedef {string} Bytes
 */

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns a text in UTF-8. @param {string} text @returns {Bytes} */
export function toBytes(text) {
  const array = new TextEncoder().encode(text);
  let bytes = "";
  for (let i = 0; i < array.length; i += 8192) bytes += String.fromCharCode(...array.subarray(i, i + 8192));
  return bytes;
}

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) array[i] = bytes.charCodeAt(i);
  return array;
}

/** Returns the text of bytes, or null if they are not UTF-8. @param {Bytes} bytes */
export function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

const hexBytes = Array.from({ length: 256 }, (_, i) => i.toString(16).padStart(2, "0"));

/** @param {string} byte */
const hexOf = (byte) => hexBytes[byte.charCodeAt(0)];

/** Matches each sequence that may be a character of UTF-8, and each other byte that is not printable. */
const unusual = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;

/** Returns a match of unusual as its character, or as \xNN if that is invalid or invisible. @param {Bytes} bytes */
function character(bytes) {
  const text = bytes.length > 1 ? toText(bytes) : null;
  return text !== null && !/[\p{C}\p{Z}]/u.test(text) ? text : [...bytes].map((b) => "\\x" + hexOf(b)).join("");
}

/** Returns a key as text. Different keys have different texts, and unescaped reverses it. @param {Bytes} key */
export const escaped = (key) => key.replaceAll("\\", "\\\\").replace(unusual, character);

/** Returns the key that a user has typed, with \xNN for any byte. @param {string} text @returns {Bytes} */
export const unescaped = (text) =>
  toBytes(text).replace(/\\(\\|x[0-9a-fA-F]{2})/g, (_, code) => (code === "\\" ? code : String.fromCharCode(parseInt(code.slice(1), 16))));

/** Returns a key for display, cut if it is very long. @param {Bytes} key */
export const label = (key) => (key.length > 400 ? escaped(key.slice(0, 400)) + "…" : escaped(key));

/** Returns a name of a user, a role or a member for display. @param {string} name */
export const nameLabel = (name) => label(toBytes(name));

/** Returns a value for display, with its line breaks and tabs. @param {Bytes} value */
export const valueText = (value) => value.replace(unusual, (b) => (b === "\n" || b === "\t" ? b : character(b)));

/** Reports whether a value is UTF-8 without control characters other than white space. @param {Bytes} value */
export const isText = (value) => !/[^\t\n\r -~\x80-\xff]/.test(value) && toText(value) !== null;

/** Matches the tokens of JSON. */
export const jsonToken = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/**
 * Returns an object or an array of JSON with indentation, or null for another value. Unlike
 * JSON.stringify, it keeps large numbers and repeated names.
 * @param {Bytes} value @returns {Bytes | null}
 */
export function indented(value) {
  if (!/^\s*[{[]/.test(value)) return null;
  try {
    JSON.parse(toText(value) ?? "");
  } catch {
    return null;
  }
  const tokens = value.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[-+.\w]+/g) ?? [];
  let depth = 0;
  const line = () => "\n" + "  ".repeat(Math.min(depth, 40));
  return tokens.map((token, i) => {
    if (token === "{" || token === "[") return depth++, /^[}\]]$/.test(tokens[i + 1]) ? token : token + line();
    if (token === "}" || token === "]") return depth--, /^[{[]$/.test(tokens[i - 1]) ? token : line() + token;
    return token === "," ? token + line() : token === ":" ? ": " : token;
  }).join("");
}

/** Returns lines of 16 bytes, with offsets and printable characters if full is set. @param {Bytes} value @param {boolean} full */
export function hexLines(value, full) {
  const lines = [];
  for (let i = 0; i < value.length; i += 16) {
    const part = value.slice(i, i + 16);
    const hex = Array.from(part, hexOf).join(" ");
    lines.push(full ? `${i.toString(16).padStart(8, "0")}  ${hex.padEnd(47)}  ${part.replace(/[^ -~]/g, ".")}` : hex);
  }
  return lines;
}

/** Returns the bytes of pairs of hex digits. @param {string} text @returns {Bytes} */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) throw new Error("The value is not hex: write two digits for each byte.");
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** Returns the first key after all keys with a prefix, or "" if there is none. @param {Bytes} prefix */
export function prefixEnd(prefix) {
  let n = prefix.length;
  while (n > 0 && prefix[n - 1] === "\xff") n--;
  return n === 0 ? "" : prefix.slice(0, n - 1) + String.fromCharCode(prefix.charCodeAt(n - 1) + 1);
}

const numbers = new Intl.NumberFormat("en-US");

/** @param {number} n */
export const number = (n) => numbers.format(n);

/** Returns a number with a noun, such as "2 keys". @param {number} n @param {string} noun */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Returns a number with about three digits. @param {number} n */
export const rounded = (n) => number(n >= 100 ? Math.round(n) : Number(n.toPrecision(n >= 1 ? 3 : 2)));

/** @param {number} bytes */
export function size(bytes) {
  const unit = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), 4);
  return `${rounded(bytes / 1024 ** unit).replaceAll(",", "")} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

/**
 * Moment is the time of a change. With before, the change is older.
 * @typedef {{unixMs: number, before?: boolean}} Moment
 */

/** Returns a moment in the zone of the browser, in the form that the commands accept. @param {Moment | undefined} t */
export function moment(t) {
  if (!t) return "";
  const ms = t.unixMs + (t.before ? 1000 : 0), east = -new Date(ms).getTimezoneOffset();
  const iso = (/** @type {number} */ at) => new Date(at).toISOString().replace("T", " ");
  return `${t.before ? "before " : ""}${iso(ms + east * 60000).slice(0, 19)} ${east < 0 ? "-" : "+"}${iso(Math.abs(east) * 60000).slice(11, 16)}`;
}

/** Returns a time in its two largest units. @param {number} seconds */
export function duration(seconds) {
  const s = Math.max(0, Math.round(seconds));
  /** @type {[number, string, number, string][]} */
  const units = [[86400, "d", 3600, "h"], [3600, "h", 60, "min"], [60, "min", 1, "s"]];
  for (const [large, largeName, small, smallName] of units) {
    const rest = Math.floor((s % large) / small);
    if (s >= large) return `${Math.floor(s / large)} ${largeName}` + (rest > 0 ? ` ${rest} ${smallName}` : "");
  }
  return `${s} s`;
}

/** Returns the decimal id of a lease in hex, as the commands print it. @param {string} id */
export const leaseHex = (id) => BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, "0");

/** Returns the decimal id for an id in hex, or null. @param {string} hex */
export const leaseID = (hex) => (/^[0-9a-f]{1,16}$/i.test(hex) ? BigInt.asIntN(64, BigInt("0x" + hex)).toString() : null);
