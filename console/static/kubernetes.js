// The objects that Kubernetes stores as protobuf, as text.
//
// A value does not say which of its bytes are texts and which are nested messages. For known fields, the table in
// kubernetes-fields.js does. Other fields have their numbers as names, and are texts if they can be. So what a user
// has written is never taken apart, even if it is valid protobuf. Quotes or indentation set it off from the fields.

import { kinds, messages } from "./kubernetes-fields.js";
import { isText } from "./text.js";

/** @import { Bytes } from "./text.js" */

/** @typedef {{number: number, value: Bytes | bigint}} Field */

const magic = "k8s\0";

/** These limits bound the work for one value. What is beyond them is shown as a number of bytes, or cut. */
const maxDepth = 16, maxFields = 50_000, maxLines = 10_000;

/**
 * Returns the fields of a message, or null if the bytes are none or the budget is used up.
 * @param {Bytes} bytes @param {{fields: number}} budget @returns {Field[] | null}
 */
function parse(bytes, budget) {
  let at = 0;
  function varint() {
    let n = 0n;
    for (let shift = 0n; shift < 70n && at < bytes.length; shift += 7n) {
      const byte = bytes.charCodeAt(at++);
      n |= BigInt(byte & 127) << shift;
      if (byte < 128) return n;
    }
    return null;
  }
  const fields = [];
  while (at < bytes.length) {
    const tag = Number(varint()), number = Math.floor(tag / 8), type = tag % 8;
    const n = type === 0 || type === 2 ? varint() : type === 1 ? 8n : type === 5 ? 4n : null;
    if (number < 1 || n === null || (type !== 0 && n > bytes.length - at) || budget.fields-- <= 0) return null;
    fields.push({ number, value: type === 0 ? BigInt.asIntN(64, n) : bytes.slice(at, (at += Number(n))) });
  }
  return fields;
}

/** Returns the bytes of a field, or "" if there is none. @param {Field[] | null} fields @param {number} number */
function bytesOf(fields, number) {
  const value = fields?.find((f) => f.number === number)?.value;
  return typeof value === "string" ? value : "";
}

/** Returns the names and types of the fields of a message, by number. @param {string} type */
const schemaOf = (type) => new Map((messages.get(type) ?? "").split(",").map((field) => {
  const [number, name, of = "text"] = field.trim().split(" ");
  return [Number(number), { name, type: of }];
}));

/** Returns a text on one line, in quotes unless it is a plain word. @param {Bytes} text */
const quoted = (text) => (/^[\w./-]+$/.test(text) ? text
  : `"${text.replace(/["\\]/g, "\\$&").replaceAll("\n", "\\n")}"`);

/** Returns the hash FNV-1a, so that a diff shows a change of bytes that keeps their number. @param {Bytes} bytes */
function checksum(bytes) {
  let hash = 0x811c9dc5;
  for (let i = 0; i < bytes.length; i++) hash = Math.imul(hash ^ bytes.charCodeAt(i), 0x01000193);
  return (hash >>> 0).toString(16).padStart(8, "0");
}

/**
 * Returns an object of Kubernetes with one line for each field, or null for another value.
 * @param {Bytes} value @returns {Bytes | null}
 */
export function kubernetes(value) {
  if (!value.startsWith(magic)) return null;
  const budget = { fields: maxFields };
  const envelope = parse(value.slice(magic.length), budget), head = parse(bytesOf(envelope, 1), budget);
  const version = bytesOf(head, 1), kind = bytesOf(head, 2), object = parse(bytesOf(envelope, 2), budget);
  if (!kind || !object) return null;
  const lines = [`apiVersion: ${quoted(version)}`, `kind: ${quoted(kind)}`];
  /** @param {number} depth @param {Bytes} text */
  const add = (depth, text) => lines.length <= maxLines && lines.push("  ".repeat(depth) + text);

  /** @param {Field[]} fields @param {string} type @param {number} depth */
  function addFields(fields, type, depth) {
    const schema = schemaOf(type);
    for (const [i, { number, value }] of fields.entries()) {
      const { name, type } = schema.get(number) ?? { name: `#${number}`, type: "unknown" };
      const entry = type.endsWith("{}") && typeof value === "string" && parse(value, budget); // of a map
      if (entry && fields[i - 1]?.number !== number) add(depth, `${name}:`);
      if (entry) addField(quoted(bytesOf(entry, 1)), bytesOf(entry, 2), type.slice(0, -2), depth + 1);
      else if (value !== "") addField(name, value, type, depth);
    }
  }
  /** @param {Bytes} name @param {Bytes | bigint} value @param {string} type @param {number} depth */
  function addField(name, value, type, depth) {
    if (typeof value === "bigint") return add(depth, `${name}: ${type === "bool" ? value !== 0n : value}`);
    const text = (type === "text" || type === "unknown") && isText(value);
    if (text && !value.includes("\n")) return add(depth, `${name}: ${quoted(value)}`);
    if (text) {
      add(depth, `${name}: |`);
      return value.split("\n", maxLines).forEach((line) => add(depth + 1, line));
    }
    const fields = type !== "text" && depth < maxDepth ? parse(value, budget) : null;
    if (!fields) return add(depth, `${name}: (${value.length} bytes, checksum ${checksum(value)})`);
    const first = fields[0]?.value, time = new Date(typeof first === "bigint" ? 1000 * Number(first) : NaN);
    if (type === "time" && time.toJSON()) return add(depth, `${name}: ${time.toJSON().replace(".000", "")}`);
    if (type === "wrapped") return addField(name, bytesOf(fields, 1), "text", depth);
    add(depth, `${name}:`);
    return addFields(fields, type, depth + 1);
  }

  addFields(object, kinds.includes(`${version} ${kind}`) ? kind : "Object", 0);
  return lines.slice(0, maxLines).join("\n") + (lines.length > maxLines ? "\n(further lines are cut)" : "");
}
