// Differences between two values.

import { kubernetes } from "./kubernetes.js";
import { hexLines, indented, isText, valueText } from "./text.js";

/** @import { Bytes } from "./text.js" */

/** @typedef {{mark: " " | "-" | "+" | "…", text: string}} Line */

const context = 3; // unchanged lines around a change
const maxLines = 400;
const maxWidth = 600; // bytes of a line
const maxCells = 2_000_000; // of the table for the longest common subsequence

/**
 * Returns the lines in which two values differ. JSON is compared with indentation, objects of
 * Kubernetes by field, and other bytes than text in hex. The result is empty if the values are equal.
 * @param {Bytes} before @param {Bytes} after @returns {Line[]}
 */
export function difference(before, after) {
  if (before === after) return [];
  const lines = condense(align(...split(before, after)));
  const [removed, added] = ["-", "+"].map((mark) => lines.find((l) => l.mark === mark)?.text ?? "");
  let same = 0;
  while (same < removed.length && removed[same] === added[same]) same++;
  return lines.map(({ mark, text }) => {
    if (mark === "…") return { mark, text };
    const from = text.length > maxWidth && same < text.length + 1 ? Math.max(0, same - 60) : 0;
    return { mark, text: (from > 0 ? "…" : "") + valueText(text.slice(from, from + maxWidth)) + (text.length > from + maxWidth ? "…" : "") };
  });
}

/** @param {Bytes} before @param {Bytes} after @returns {[string[], string[]]} */
function split(before, after) {
  const [a, b] = [before, after].map((value) => value && (kubernetes(value) ?? indented(value)));
  const lines = (/** @type {Bytes} */ value) => (value === "" ? [] : value.split("\n"));
  if (a !== null && b !== null && a !== b) return [lines(a), lines(b)];
  return isText(before) && isText(after) ? [lines(before), lines(after)] : [hexLines(before, true), hexLines(after, true)];
}

/** Returns all lines of both lists with their marks. @param {string[]} a @param {string[]} b */
function align(a, b) {
  let head = 0, tail = 0;
  while (head < a.length && head < b.length && a[head] === b[head]) head++;
  while (head + tail < a.length && head + tail < b.length && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const n = a.length - head - tail, m = b.length - head - tail;
  // common[i * (m + 1) + j] is the number of common lines of the middle parts from i and j on.
  const common = n * m <= maxCells ? new Uint16Array((n + 1) * (m + 1)) : null;
  const at = (/** @type {number} */ i, /** @type {number} */ j) => common?.[i * (m + 1) + j] ?? 0;
  for (let i = n - 1; common && i >= 0; i--) {
    for (let j = m - 1; j >= 0; j--) {
      common[i * (m + 1) + j] = a[head + i] === b[head + j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
    }
  }
  /** @type {Line[]} */
  const lines = a.slice(0, head).map((text) => ({ mark: " ", text }));
  for (let i = 0, j = 0; i < n || j < m;) {
    if (i < n && j < m && a[head + i] === b[head + j]) {
      lines.push({ mark: " ", text: a[head + i++] });
      j++;
    } else if (j === m || (i < n && (common ? at(i + 1, j) >= at(i, j + 1) : i <= j))) {
      lines.push({ mark: "-", text: a[head + i++] });
    } else {
      lines.push({ mark: "+", text: b[head + j++] });
    }
  }
  for (const text of a.slice(a.length - tail)) lines.push({ mark: " ", text });
  return lines;
}

/** Leaves out the lines that are far from a change, and those after maxLines. @param {Line[]} lines */
function condense(lines) {
  /** @type {Line[]} */
  const kept = [];
  let skipped = 0;
  for (const [i, line] of lines.entries()) {
    if (kept.length >= maxLines) return [...kept, /** @type {Line} */ ({ mark: "…", text: `${lines.length - i} more lines` })];
    if (lines.slice(Math.max(0, i - context), i + context + 1).every((l) => l.mark === " ")) {
      skipped++;
      continue;
    }
    if (skipped > 0) kept.push({ mark: "…", text: `${skipped} unchanged` });
    kept.push(line);
    skipped = 0;
  }
  if (skipped > 0) kept.push({ mark: "…", text: `${skipped} unchanged` });
  return kept;
}
