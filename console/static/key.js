// The view of one key: its value, its history, and the forms that change it.

import { useMemo, useState } from "./lib/hooks.js";
import { Conflict, LeaseEnded, mayWrite, read, write } from "./api.js";
import { difference } from "./diff.js";
import { useHistory } from "./history.js";
import { kubernetes } from "./kubernetes.js";
import { escaped, fromHex, hexLines, indented, isText, jsonToken, label, moment, size, toArray, toBytes, toText, unescaped, valueText } from "./text.js";
import { Dialog, Empty, Icon, LeaseLink, More, Notice, Progress, href, html, useLoad } from "./ui.js";

/** @import { Session, Version } from "./api.js" */
/** @import { Bytes } from "./text.js" */

/** Shows what a change did to a key. @param {{version: number, expired?: boolean}} props */
export const Kind = ({ version, expired }) =>
  html`<span class="badge kind ${["bad", "good"][version] ?? "info"}">${[expired ? "Expired" : "Deleted", "Created"][version] ?? "Changed"}</span>`;

/** Ends a history whose rest takes too long to read. */
export const TooOld = () => html`<${Notice}>Older revisions take too long to search for this page. Use <code>coordd history</code>.<//>`;

/** @param {{name: Bytes, session?: Session, again: number, wrote: () => void, tab?: string, revision?: string}} props */
export function KeyView({ name, session, again, wrote, tab, revision }) {
  const current = useLoad(name, (signal) => read(name, "0", signal), { again });
  const [form, setForm] = useState(/** @type {unknown} */ (null));
  const now = current.data, writable = mayWrite(session, name) && now !== undefined;
  const shared = { name, seen: now, wrote, close: () => setForm(null) };
  const revert = (/** @type {Version} */ to) => setForm(html`<${Replace} ...${shared} next=${to} />`);
  return html`
    <div class="toolbar tabs">
      <a href=${href("keys", { key: name })} aria-current=${tab !== "history" && "page"}>Value</a>
      <a href=${href("keys", { key: name, tab: "history" })} aria-current=${tab === "history" && "page"}>History</a>
      <span class="spacer"></span>
      ${writable && html`<button onClick=${() => setForm(html`<${Editor} ...${shared} />`)}>${now ? "Edit" : "Create"}</button>`}
      ${writable && now && html`<button class="careful" onClick=${() => setForm(html`<${Replace} ...${shared} next=${null} />`)}>Delete</button>`}
    </div>
    <${Progress} of=${current} />
    ${now === undefined ? null
      : tab === "history" ? html`<${History} name=${name} now=${now} chosen=${revision} revert=${writable && revert} />`
      : now ? html`<${Value} name=${name} of=${now} />`
      : html`<${Empty} icon="key" title="This key does not exist">Its history may have an earlier version.<//>`}
    ${form}`;
}

/** @param {{label?: string, options: string[], chosen: string, choose: (option: string) => void}} props */
export const Choice = ({ label = "Format", options, chosen, choose }) => html`
  <span class="choice" role="group" aria-label=${label}>
    ${options.map((option) => html`<button type="button" aria-pressed=${option === chosen} onClick=${() => choose(option)}>${option}</button>`)}
  </span>`;

/** The number of bytes of a value that are shown at first. */
const firstBytes = 16 << 10;

/** @param {{name: Bytes, of: Version}} props */
function Value({ name, of }) {
  const json = useMemo(() => indented(of.value), [of.revision]);
  const object = useMemo(() => kubernetes(of.value), [of.revision]);
  const usual = useMemo(() => (json ? "JSON" : object ? "Kubernetes" : isText(of.value) ? "Text" : "Hex"), [of.revision]);
  const formats = json || object ? ["Text", usual, "Hex"] : ["Text", "Hex"];
  const [wish, choose] = useState("");
  const [whole, setWhole] = useState(false);
  const format = formats.includes(wish) ? wish : usual;
  const all = (format === usual && (json ?? object)) || of.value, cut = !whole && all.length > firstBytes;
  const content = useMemo(() => {
    const part = cut ? all.slice(0, firstBytes) : all;
    if (format === "Hex") return hexLines(part, true).join("\n");
    return format === "JSON" && part.length <= firstBytes ? colored(valueText(part)) : valueText(part);
  }, [of.revision, format, cut]);
  function download() {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([toArray(of.value)], { type: "application/octet-stream" }));
    link.download = name.slice(name.lastIndexOf("/") + 1).replace(/[^\w.-]/g, "_") || "value";
    link.click();
    URL.revokeObjectURL(link.href);
  }
  return html`
    <dl class="facts">
      <div><dt>Size</dt><dd>${size(of.value.length)}</dd></div>
      <div><dt>Version</dt><dd>${of.version}</dd></div>
      <div><dt>Changed in revision</dt><dd>${of.revision}</dd></div>
      <div><dt>Created in revision</dt><dd>${of.created}</dd></div>
      <div><dt>Lease</dt><dd>${of.lease ? html`<${LeaseLink} id=${of.lease} />` : "None"}</dd></div>
    </dl>
    <div class="toolbar">
      <${Choice} options=${formats} chosen=${format} choose=${choose} />
      <span class="spacer"></span>
      <button class="link" onClick=${download}>Download</button>
    </div>
    ${of.value ? html`<pre class="value ${format.toLowerCase()}" tabindex="0">${content}</pre>` : html`<p class="hint">The value is empty.</p>`}
    ${cut && html`<div class="more"><button onClick=${() => setWhole(true)}>Show all ${size(of.value.length)}</button></div>`}`;
}

/** Returns JSON with elements for its names and values. @param {string} text */
function colored(text) {
  const parts = [];
  let end = 0;
  for (const { 0: token, index } of text.matchAll(jsonToken)) {
    if (/^[{}[\],:]$/.test(token)) continue;
    const kind = token[0] !== '"' ? "literal" : text[index + token.length] === ":" ? "field" : "string";
    parts.push(text.slice(end, index), html`<span class=${kind}>${token}</span>`);
    end = index + token.length;
  }
  return [...parts, text.slice(end)];
}

/** @param {{before?: Version | null, after?: Version | null}} props */
export function Difference({ before, after }) {
  const lines = useMemo(() => difference(before?.value ?? "", after?.value ?? ""), [before?.revision, after?.revision]);
  const kinds = { " ": "", "-": "removed", "+": "added", "…": "gap" };
  return html`
    ${before && after && before.lease !== after.lease && html`<p class="hint">
      The lease changes from ${before.lease ? html`<${LeaseLink} id=${before.lease} />` : "none"} to ${after.lease ? html`<${LeaseLink} id=${after.lease} />` : "none"}.</p>`}
    ${lines.length === 0 ? html`<p class="hint">${before && after ? "The values are equal." : "The value is empty."}</p>` : html`
      <div class="difference" tabindex="0">${lines.map((l) => html`<div class=${kinds[l.mark]}><span>${l.mark}</span>${l.text}</div>`)}</div>`}`;
}

/** Reports whether a version belongs to a lock or an election, as in package revert. @param {Bytes} name @param {Version | null} [version] */
const isOwnerKey = (name, version) => Boolean(version?.lease) && name.endsWith("/" + BigInt(version?.lease ?? 0).toString(16));

/** Reports whether a version may be a lock or another claim, as in package revert. @param {Bytes} name @param {Version | null} [version] */
const mayBeClaim = (name, version) => isOwnerKey(name, version) || (Boolean(version?.lease) && ["", "REVOKE"].includes(version?.value ?? ""));

/** @param {{name: Bytes, now: Version | null, chosen?: string, revert: false | ((to: Version) => void)}} props */
function History({ name, now, chosen, revert }) {
  const list = useHistory(name, false, now?.revision);
  const items = list.data?.items ?? [];
  const revision = chosen && /^[1-9]\d*$/.test(chosen) ? chosen : items[0]?.revision;
  const versions = useLoad(revision ?? "", async (signal) => {
    if (!revision) return null;
    const orCompacted = (/** @type {Error} */ error) => (/compacted/.test(error.message) ? undefined : Promise.reject(error));
    const [after, before] = await Promise.all([revision, String(BigInt(revision) - 1n)].map((r) => read(name, r, signal).catch(orCompacted)));
    // A version that is older than the compaction can be read at the revision of the compaction.
    const { compacted } = list.data ?? {};
    const oldest = after === undefined && compacted ? await read(name, compacted, signal).catch(orCompacted) : undefined;
    return { before, after: oldest?.revision === revision ? oldest : after };
  }, { again: list.data?.compacted });
  const { before, after } = versions.data ?? {};
  const target = after ?? before; // a deletion is reverted to the version before it
  const differs = revert && target && target.revision !== now?.revision, lock = mayBeClaim(name, target) || mayBeClaim(name, now);
  return html`
    <${Progress} of=${list} />
    ${list.data && items.length === 0 && (list.data.searching ? html`<${More} list=${list} />`
      : !list.data.cut && html`<${Empty} icon="lease" title="No history">The cluster has no version of this key.<//>`)}
    ${items.length > 0 && html`
      <div class="history">
        <div class="versions">
          ${items.map((r) => html`
            <a key=${r.revision} href=${href("keys", { key: name, tab: "history", revision: r.revision })} aria-current=${r.revision === revision}>
              <span class="digits">${r.revision}</span><${Kind} version=${r.changes[0].version} expired=${r.changes[0].expired} /><time>${moment(r.time)}</time>
            </a>`)}
          <${More} list=${list} />
          ${list.data?.compacted && html`<p class="hint">Revisions before ${list.data.compacted} are compacted.</p>`}
        </div>
        <div>
          <div class="toolbar">
            <h3>Revision ${revision}</h3>
            <span class="muted">${after && `version ${after.version}, ${size(after.value.length)}`}${after && after.revision === now?.revision && ", current"}</span>
            ${differs && !lock && html`
              <button onClick=${() => revert(target)}>${after ? "Revert to this version" : "Restore the deleted value"}</button>`}
          </div>
          ${differs && lock && html`<p class="hint">This key is part of a lock or an election, or may be a claim. It cannot be reverted here, because its session would not notice.</p>`}
          <${Progress} of=${versions} />
          ${versions.data && before === undefined && html`
            <p class="hint">${after === undefined ? "This version" : "The version before this one"} is compacted.</p>`}
          ${target && html`<${Difference} before=${before} after=${after} />`}
        </div>
      </div>`}
    ${list.data?.cut && html`<${TooOld} />`}`;
}

/** Keeps its form from being submitted until the user has checked it. @param {{children: string}} props */
const Consent = ({ children }) => html`<label class="check consent"><input type="checkbox" required />${children}</label>`;

/**
 * Returns save, which writes a key unless it has another version than base. After such a conflict, base is the other
 * version. If the lease has ended, leaseless is set, and the next try leaves out that lease.
 * The form must show base, and consents, which has a new check box for each of these obstacles.
 * @param {Bytes} key @param {Version | null} seen @param {(base: Version | null) => string} leaseFor @param {() => void} wrote
 */
function useWrite(key, seen, leaseFor, wrote) {
  const [other, setOther] = useState(/** @type {{key: Bytes, version: Version | null} | null} */ (null));
  const [ended, setEnded] = useState(/** @type {string | null} */ (null));
  const conflict = other?.key === key, base = conflict ? other.version : seen;
  const lease = leaseFor(base), leaseless = lease === ended;
  /** @param {Bytes | null} value null deletes the key */
  async function save(value) {
    try {
      await write({ key, seen: base, next: value === null ? null : { value, lease: leaseless ? "" : lease } });
    } catch (error) {
      if (error instanceof Conflict) setOther({ key, version: error.current });
      if (error instanceof LeaseEnded) setEnded(lease);
      throw error;
    } finally {
      wrote();
    }
  }
  const consents = html`
    ${conflict && html`<${Consent} key=${`revision ${base?.revision}`}>${base ? `Discard the value of revision ${base.revision}` : "Continue although the key was deleted"}<//>`}
    ${leaseless && html`<${Consent} key=${`lease ${lease}`}>Keep the key until somebody deletes it<//>`}`;
  return { save, base, conflict, leaseless, consents };
}

/** Asks before it deletes a key, or writes an old version. @param {{name: Bytes, seen: Version | null, next: Version | null, wrote: () => void, close: () => void}} props */
function Replace({ name, seen, next, wrote, close }) {
  const { save, base, conflict, leaseless, consents } = useWrite(name, seen, () => next?.lease ?? "", wrote);
  const submit = () => save(next ? next.value : null);
  return html`
    <${Dialog} title=${next ? `Revert to revision ${next.revision}` : "Delete this key"} kind="wide" danger=${!next || conflict}
      action=${(next ? "Revert" : "Delete") + (leaseless ? " without the lease" : conflict ? " anyway" : "")} submit=${submit} close=${close}>
      <p class="name">${label(name)}</p>
      ${!next && isOwnerKey(name, base) && html`
        <p class="notice warn" role="alert"><${Icon} name="warning" /><span>
          <b>This key holds the lock or election “${label(name.slice(0, name.lastIndexOf("/")))}”, or waits for it.</b> If
          you delete the key of a holder, the next waiter starts at once, while that holder may still be working.
          Stop its process first.
        </span></p>`}
      <${Difference} before=${base} after=${next} />
      ${consents}
    <//>`;
}

/** Reports whether a text area keeps a value as it is. It would change carriage returns. @param {Bytes} value */
const editable = (value) => isText(value) && !value.includes("\r");

/**
 * Edits the key name, or a new key in folder. An edited key keeps its lease. A new key has none, even if it replaces a key.
 * @param {{name?: Bytes, folder?: Bytes, seen: Version | null, wrote: () => void, close: () => void}} props
 */
export function Editor({ name, folder = "", seen, wrote, close }) {
  const [typed, setTyped] = useState(() => escaped(folder));
  const key = name ?? unescaped(typed);
  const { save, base, conflict, leaseless, consents } = useWrite(key, seen, (now) => (seen ? (now ?? seen).lease : ""), wrote);
  /** @param {Bytes} value @param {boolean} hex */
  const draftOf = (value, hex) => (hex || !editable(value) ? { hex: true, text: hexLines(value, false).join("\n") } : { hex: false, text: toText(value) ?? "" });
  const [first] = useState(() => draftOf(seen?.value ?? "", false));
  const [draft, setDraft] = useState(first);
  const [problem, setProblem] = useState("");
  const value = () => (draft.hex ? fromHex(draft.text) : toBytes(draft.text));
  /** @param {string} format */
  function choose(format) {
    try {
      const next = draftOf(value(), format === "Hex");
      setProblem(next.hex && format !== "Hex" ? "This value is not plain text, so it can only be edited in hex." : "");
      setDraft(next);
    } catch (error) {
      setProblem(/** @type {Error} */ (error).message);
    }
  }
  /** @param {unknown} _fields @param {() => void} release */
  async function submit(_fields, release) {
    await save(value()).catch((error) => {
      throw error instanceof Conflict && !seen && error.current ? new Error("This key already exists. Nothing was written.") : error;
    });
    release();
    location.hash = href("keys", { key });
  }
  const wasJSON = useMemo(() => indented(seen?.value ?? "") !== null, []);
  return html`
    <${Dialog} title=${seen ? "Edit this key" : "New key"} kind="wide" danger=${conflict}
      action=${leaseless ? "Save without the lease" : !conflict ? "Save" : seen ? "Overwrite that change" : "Overwrite that key"}
      guard=${draft.text !== first.text && "Your changes of the value are not saved."} submit=${submit} close=${close}>
      ${name ? html`<p class="name">${label(name)}</p>` : html`
        <label>Key <input name="key" class="name" required autofocus autocomplete="off" spellcheck=${false} value=${typed}
          onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ e) => setTyped(e.currentTarget.value)} /></label>`}
      <div class="toolbar">
        <label for="value">Value</label>
        <span class="spacer"></span>
        ${wasJSON && !draft.hex && draft.text.length < 100_000 && indented(toBytes(draft.text)) === null && html`<span class="badge warn">Not valid JSON</span>`}
        <${Choice} options=${["Text", "Hex"]} chosen=${draft.hex ? "Hex" : "Text"} choose=${choose} />
      </div>
      <textarea id="value" rows=${conflict ? 6 : 12} autofocus=${Boolean(name)} spellcheck=${false} value=${draft.text}
        onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ e) => setDraft({ hex: draft.hex, text: e.currentTarget.value })}></textarea>
      ${problem && html`<${Notice}>${problem}<//>`}
      ${conflict && html`<h3>${seen ? "The other change" : "Its value"}</h3><${Difference} before=${seen} after=${base} />`}
      ${conflict && base?.lease && !leaseless && html`<${Notice}>The key has the lease <${LeaseLink} id=${base.lease} />. ${
        seen ? "Your value keeps that lease, and is deleted when it ends." : "Your key gets no lease, and stays until it is deleted."}<//>`}
      ${consents}
    <//>`;
}
