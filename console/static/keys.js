// The page of keys: the tree, the search, and the view of a folder.

import { useLayoutEffect, useRef, useState } from "./lib/hooks.js";
import { APIError, follow, mayWrite } from "./api.js";
import { useHistory } from "./history.js";
import { Editor, KeyView, Kind, TooOld } from "./key.js";
import { count, label, moment, number, size, unescaped } from "./text.js";
import { Empty, Icon, More, Notice, Progress, Search, href, html, useList, useSettled, whenVisible } from "./ui.js";
import { Undo } from "./undo.js";

/** @import { Revision, Session } from "./api.js" */
/** @import { Bytes } from "./text.js" */

/** @typedef {{key: string, folder?: boolean, keys?: number, leased?: boolean}} Entry */

/**
 * Tree is the state that all rows of the tree share. changed returns a number that grows when keys below a prefix change.
 * @typedef {{selected: string, open: Set<Bytes>, toggle: (prefix: Bytes, open: boolean) => void, changed: (prefix: Bytes) => number}} Tree
 */

/** Returns the folders that contain a key, the outermost first. @param {Bytes} key */
const foldersOf = (key) => [...key.slice(0, 4096).matchAll(/\//g)].slice(0, 32).map((slash) => key.slice(0, slash.index + 1));

/**
 * Follows the changes of a key or a prefix. tick grows with each message. A hidden tab closes its stream,
 * because a browser has only six connections to a member.
 * @param {Bytes} key @param {boolean} prefix
 */
function useChanges(key, prefix) {
  const [state, setState] = useState({ tick: 0, live: false });
  useLayoutEffect(() => {
    const stop = new AbortController();
    async function connect() {
      const hidden = new AbortController(), signal = AbortSignal.any([stop.signal, hidden.signal]);
      document.addEventListener("visibilitychange", () => hidden.abort(), { signal });
      const failed = await follow(key, prefix, signal, () => setState((old) => ({ tick: old.tick + 1, live: true }))).catch((error) => error);
      hidden.abort();
      if (stop.signal.aborted) return;
      setState((old) => ({ ...old, live: false }));
      setTimeout(whenVisible, failed?.denied ? 30_000 : 1000, connect, stop.signal);
    }
    whenVisible(connect, stop.signal);
    return () => stop.abort();
  }, [key, prefix]);
  return state;
}

/** @param {import("./ui.js").Props} props */
export function Keys({ session, outdated, params }) {
  const isKey = Boolean(params.key), name = params.key || params.prefix || "";
  const [typed, setTyped] = useState("");
  const [open, setOpen] = useState(() => new Set(foldersOf(name)));
  const [writes, setWrites] = useState(0);
  const [adding, setAdding] = useState(false);
  const text = useSettled(typed);
  const { tick, live: following } = useChanges(name, !isKey), live = following && !outdated;
  useLayoutEffect(() => setOpen((old) => new Set([...old, ...foldersOf(name)])), [name]);
  const wrote = () => setWrites((n) => n + 1);
  /** @type {Tree} */
  const tree = {
    selected: isKey ? href("keys", { key: name }) : href("keys", name ? { prefix: name } : {}),
    open,
    toggle: (prefix, on) => setOpen((old) => new Set(on ? [...old, prefix] : [...old].filter((p) => p !== prefix))),
    changed: (prefix) => writes + (prefix.startsWith(name) || name.startsWith(prefix) ? tick : 0),
  };
  const folder = isKey ? foldersOf(name).at(-1) ?? "" : name;
  return html`
    <header>
      <h1>Keys</h1>
      ${!session?.readOnly && session?.writable && html`<button class="primary" onClick=${() => setAdding(true)}><${Icon} name="plus" />New key</button>`}
    </header>
    <div class="split">
      <section class="card browser" onKeyDown=${move}>
        <${Search} label="Search names" value=${typed} onInput=${setTyped} />
        <div class="rows">${text ? html`<${Results} text=${unescaped(text)} tree=${tree} />` : html`
          <ul role="tree" aria-label="Keys">
            <${Row} entry=${{ key: "", folder: true }} parent="" tree=${tree} />
          </ul>`}
        </div>
      </section>
      <section class="card detail">
        <header>
          <${Path} name=${name} isKey=${isKey} />
          <span class="badge ${live ? "good dot" : ""}">${live ? "Live" : "Not live"}</span>
        </header>
        ${isKey
          ? html`<${KeyView} key=${name} name=${name} session=${session} again=${tick + writes} wrote=${wrote} tab=${params.tab} revision=${params.revision} />`
          : html`<${FolderView} key=${name} prefix=${name} session=${session} again=${tick + writes} wrote=${wrote} />`}
      </section>
    </div>
    ${adding && html`<${Editor} folder=${folder} seen=${null} wrote=${wrote} close=${() => setAdding(false)} />`}`;
}

/** Moves the focus between the search field and the rows. @param {KeyboardEvent & {currentTarget: HTMLElement}} event */
function move(event) {
  const rows = [...event.currentTarget.querySelectorAll(/** @type {"a"} */ ("input, .row"))];
  const at = rows.findIndex((row) => row === event.target);
  const to = { ArrowDown: at + 1, ArrowUp: at - 1, ...(at > 0 && { Home: 1, End: rows.length - 1 }) }[event.key];
  if (to === undefined) return;
  event.preventDefault();
  rows[to]?.focus();
}

/** Shows a name with links to its folders. @param {{name: Bytes, isKey: boolean}} props */
function Path({ name, isKey }) {
  const folders = foldersOf(name).filter((folder) => isKey || folder !== name);
  return html`
    <h2 class="path">
      <${Icon} name=${isKey ? "key" : "folder"} />
      <span class=${name && "name"}>
        ${folders.map((folder, i) => html`<a href=${href("keys", { prefix: folder })}>${label(folder.slice(folders[i - 1]?.length))}</a>`)}
        ${name ? label(name.slice(folders.at(-1)?.length)) : "All keys"}
      </span>
    </h2>`;
}

/** Shows a key, or a folder with its contents if it is open. @param {{entry: Entry, parent: Bytes, tree: Tree}} props */
function Row({ entry, parent, tree }) {
  const name = atob(entry.key), top = name === "";
  const open = top || (Boolean(entry.folder) && tree.open.has(name));
  const address = href("keys", top ? {} : entry.folder ? { prefix: name } : { key: name });
  const selected = address === tree.selected;
  /** @param {KeyboardEvent & {currentTarget: HTMLElement}} event */
  function onKeyDown(event) {
    if (event.key === "ArrowRight" && entry.folder) tree.toggle(name, true);
    if (event.key !== "ArrowLeft") return;
    if (open) tree.toggle(name, false);
    else event.currentTarget.closest("ul")?.closest("li")?.querySelector("a")?.focus();
  }
  /** @param {MouseEvent & {target: Element}} event */
  function onClick(event) {
    const onlyToggle = event.target.closest(".chevron-icon") !== null;
    if (onlyToggle) event.preventDefault();
    if (entry.folder) tree.toggle(name, onlyToggle || selected ? !open : true);
  }
  return html`
    <li role="none">
      <a class="row" role="treeitem" href=${address} tabindex=${top || selected ? 0 : -1} aria-selected=${selected}
        aria-expanded=${entry.folder ? open : undefined} onKeyDown=${onKeyDown} onClick=${onClick}>
        ${entry.folder && !top ? html`<${Icon} name="chevron" />` : !top && html`<span class="icon"></span>`}
        <${Icon} name=${entry.folder ? "folder" : "key"} />
        <span class=${top ? "label" : "label name"}>${top ? "All keys" : label(name.slice(parent.length) || name)}</span>
        ${entry.leased && html`<span title="Has a lease"><${Icon} name="lease" /></span>`}
        ${entry.keys && html`<span class="count">${number(entry.keys)}</span>`}
      </a>
      ${open && html`<${Contents} prefix=${name} tree=${tree} />`}
    </li>`;
}

/** @param {Entry} entry */
const identify = (entry) => entry.key + (entry.folder ? "/" : "");

/** @param {{prefix: Bytes, tree: Tree}} props */
function Contents({ prefix, tree }) {
  const list = useList("list", { key: btoa(prefix) }, identify, { step: 100, every: 5000, again: tree.changed(prefix) });
  return html`
    <ul role="group" class=${prefix && "nested"}>
      ${list.data?.items.map((entry) => html`<${Row} key=${identify(entry)} entry=${entry} parent=${prefix} tree=${tree} />`)}
      <li role="none">
        <${Progress} of=${list} />
        ${list.data?.more && html`<button class="row link" role="treeitem" tabindex="-1" onClick=${list.showMore}>Show more</button>`}
      </li>
    </ul>`;
}

/** @param {{text: Bytes, tree: Tree}} props */
function Results({ text, tree }) {
  const list = useList("search", { text: btoa(text) }, identify, { step: 100, every: 15_000 });
  const { items = [], searching, more, total = 0 } = list.data ?? {};
  return html`
    <${Progress} of=${list} />
    ${searching && html`<${More} list=${list} />`}
    ${list.data && !searching && html`<p class="hint">${more ? "First " : ""}${number(items.length)} of ${count(total, "key")}</p>`}
    <ul role="tree" aria-label="Results">
      ${items.map((entry) => html`<${Row} key=${entry.key} entry=${entry} parent="" tree=${tree} />`)}
    </ul>
    ${!searching && html`<${More} list=${list} />`}`;
}

/** Shows the last changes below a prefix. @param {{prefix: Bytes, session?: Session, again: number, wrote: () => void}} props */
function FolderView({ prefix, session, again, wrote }) {
  const [paused, setPaused] = useState(/** @type {Revision[] | null} */ (null));
  const [undoing, setUndoing] = useState("");
  const shown = useRef(again);
  if (!paused) shown.current = again;
  const history = useHistory(prefix, true, shown.current);
  if (history.error instanceof APIError && history.error.message === "permission denied") {
    return html`<${Empty} icon="lock" title="No access">Your roles do not permit reading keys here.<//>`;
  }
  const items = paused ?? history.data?.items ?? [], early = paused ? [] : history.data?.early ?? [];
  return html`
    ${history.data?.partial && html`<${Notice}>This page shows only the keys that your roles permit you to read.<//>`}
    <div class="toolbar">
      <h3>Recent changes${paused && " (paused)"}</h3>
      <span class="muted">${history.data && count(history.data.total, "key")}</span>
      <button onClick=${() => setPaused(paused ? null : items)}>${paused ? "Continue" : "Pause"}</button>
    </div>
    <${Progress} of=${history} />
    ${history.data && !history.data.searching && !history.data.cut && items.length === 0 && html`<${Empty} icon="folder" title="No changes">Changes appear here as they happen.<//>`}
    <${Revisions} items=${items} session=${session} undo=${setUndoing} />
    ${!paused && html`<${More} list=${history} />`}
    ${history.data?.cut && html`<${TooOld} />`}
    ${early.length > 0 && html`
      <p class="hint">The last changes of some existing keys follow. The search has not reached them, so other changes may be missing.</p>
      <${Revisions} items=${early} early session=${session} undo=${setUndoing} />`}
    ${undoing && html`<${Undo} prefix=${prefix} revision=${undoing} wrote=${wrote} close=${() => setUndoing("")} />`}
    ${history.data?.compacted && html`<p class="hint">Revisions before ${history.data.compacted} are compacted.</p>`}`;
}

/** Early revisions lack sizes, and may lack changes. @param {{items: Revision[], early?: boolean, session?: Session, undo: (revision: string) => void}} props */
const Revisions = ({ items, early, session, undo }) => items.length > 0 && html`
  <table class="changes ${early ? "early" : ""}">
    <thead><tr><th>Revision</th><th>Time</th><th>Changes</th><th></th></tr></thead>
    <tbody>${items.map((r) => html`
      <tr key=${r.revision}>
        <td class="digits">${r.revision}</td>
        <td><time>${moment(r.time)}</time></td>
        <td>
          ${r.changes.map((c) => html`
            <div class="change">
              <${Kind} version=${c.version} expired=${c.expired} />
              <a class="name" href=${href("keys", { key: atob(c.key), tab: "history", revision: r.revision })}>${label(atob(c.key))}</a>
              <span class="muted">${c.version > 0 && !early && size(c.size)}</span>
            </div>`)}
          ${!early && r.puts + r.deletes > r.changes.length && html`<div class="muted">In all: ${number(r.puts)} written, ${number(r.deletes)} deleted</div>`}
        </td>
        <td class="actions">${r.changes.some((c) => mayWrite(session, atob(c.key))) && html`
          <button class="link" onClick=${() => undo(r.revision)}>Undo…</button>`}
        </td>
      </tr>`)}
    </tbody>
  </table>`;
