// Hooks and components that all pages use.

import { h } from "./lib/preact.js";
import { useLayoutEffect, useMemo, useRef, useState } from "./lib/hooks.js";
import htm from "./lib/htm.js";
import { call, events } from "./api.js";
import { duration, label, leaseHex } from "./text.js";

/** @import { ComponentChildren } from "./lib/preact.js" */
/** @import { Bytes } from "./text.js" */

/**
 * Props are the properties of a page. params contains the parameters in the fragment of the address.
 * outdated is set while the member does not confirm that its data are current.
 * @typedef {{session?: import("./api.js").Session, outdated?: boolean, params: Record<string, Bytes | undefined>}} Props
 */

export const html = htm.bind(h);

/** Returns the address of a page. @param {string} page @param {Record<string, Bytes>} [params] */
export function href(page, params = {}) {
  const encode = (/** @type {Bytes} */ bytes) => bytes.replace(/[^\w./:-]/g, (b) => "%" + b.charCodeAt(0).toString(16).padStart(2, "0"));
  const query = Object.entries(params).map(([name, value]) => `${name}=${encode(value)}`).join("&");
  return `#/${page}${query && "?"}${query}`;
}

/** Calls run now if the tab is visible, and otherwise when it becomes so. @param {() => void} run @param {AbortSignal} signal */
export function whenVisible(run, signal) {
  if (document.hidden) document.addEventListener("visibilitychange", run, { once: true, signal });
  else if (!signal.aborted) run();
}

/** Data are outdated at this age in milliseconds, if the load that replaces them has also taken minWait. */
const maxAge = 8000, minWait = 3000;

/**
 * Loaded is the state of a load. at is the time at which the load of the data began. outdated is set if there are data, and
 * a later load has failed or is overdue.
 * @template T
 * @typedef {{data?: T, at?: number, outdated?: boolean, error?: Error}} Loaded
 */

/**
 * Loads data, and keeps them while it loads them again. It does so after an error, after a login, when
 * options.again changes, and after a pause of options.every milliseconds. With options.gentle, a slow load is
 * followed by a pause of several times its duration, which only reload cuts short. A new id drops the data.
 * With options.once, only a login repeats a load that has failed.
 * @template T
 * @param {string} id
 * @param {(signal: AbortSignal, show: (part: T, always?: boolean) => void) => Promise<T>} load may show parts of the first result, or with always of any
 * @param {{every?: number, gentle?: boolean, once?: boolean, again?: unknown}} [options]
 * @returns {Loaded<T> & {reload: () => void}}
 */
export function useLoad(id, load, { every = 0, gentle = false, once = false, again } = {}) {
  const [state, setState] = useState(/** @type {Loaded<T> & {id?: string}} */ ({}));
  const latest = useRef({ load, again, run() {}, soon() {} }).current;
  latest.load = load;
  useLayoutEffect(() => {
    const stop = new AbortController(), signal = stop.signal;
    let running = false, stale = false, complete = false, timer = 0, notBefore = 0, loadedAt = 0;
    /** @param {number} pause */
    function schedule(pause) {
      clearTimeout(timer);
      timer = setTimeout(whenVisible, Math.max(pause, notBefore - performance.now()), run, signal);
    }
    async function run() {
      clearTimeout(timer);
      stale = running;
      if (running) return;
      running = true;
      const begin = performance.now(), at = Date.now();
      const overdue = setTimeout(() => signal.aborted || setState((old) => (old.id === id && old.at ? { ...old, outdated: true } : old)),
        Math.max(minWait, loadedAt + maxAge - at));
      let pause = every;
      try {
        const data = await latest.load(signal, (part, always) => (complete && !always) || signal.aborted || setState({ id, data: part }));
        complete = true;
        loadedAt = at;
        if (!signal.aborted) setState({ id, data, at });
      } catch (thrown) {
        const error = /** @type {Error & {denied?: boolean, needsLogin?: boolean}} */ (thrown);
        pause = error.needsLogin || once ? 0 : error.denied ? 30_000 : 2000;
        if (!signal.aborted) setState((old) => (old.id === id && !error.denied ? { ...old, outdated: Boolean(old.at), error } : { id, error }));
      }
      clearTimeout(overdue);
      running = false;
      const end = performance.now();
      notBefore = gentle ? end + Math.min(4 * (end - begin - 250), 15_000) : 0;
      if (stale || pause > 0) schedule(stale ? 0 : pause);
    }
    Object.assign(latest, { run, again, soon: () => (running ? (stale = true) : schedule(0)) });
    events.addEventListener("loggedin", run, { signal });
    run();
    return () => stop.abort();
  }, [id]);
  useLayoutEffect(() => {
    if (latest.again !== again) latest.soon();
    latest.again = again;
  }, [again]);
  return { ...(state.id === id ? state : {}), reload: () => latest.run() };
}

/**
 * @template T
 * @typedef {{items: T[], more: boolean, searching: boolean, done?: number, total: number, partial: boolean, cut: boolean, at: number}} List
 */

/**
 * Loads the pages of a route until there are enough items. showMore asks for options.step more.
 * @template T
 * @param {string} route @param {object} query
 * @param {(item: T) => string} identify returns the same text for repetitions of an item
 * @param {{step: number, every?: number, again?: unknown}} options
 */
export function useList(route, query, identify, { step, every, again }) {
  const id = route + JSON.stringify(query);
  const wish = useMemo(() => ({ items: step, shown: 0 }), [id]);
  const result = useLoad(id, async (signal, /** @type {(part: List<T>, always: boolean) => void} */ show) => {
    /** @type {Map<string, T>} */
    const found = new Map(), want = wish.items;
    for (let cursor, cut = false; ;) {
      /** @type {{items?: T[], early?: T[], next?: string, done?: number, total?: number, partial?: boolean, cut?: boolean}} */
      const page = await call(route, { ...query, cursor }, signal);
      for (const item of [...(page.early ?? []), ...(page.items ?? [])]) found.set(identify(item), item);
      cursor = page.next;
      cut ||= Boolean(page.cut);
      const searching = Boolean(cursor) && found.size < want;
      const list = {
        items: [...found.values()].slice(0, want), more: !searching && (Boolean(cursor) || found.size > want), searching,
        total: page.total ?? 0, partial: page.partial ?? false, cut, done: page.done, at: Date.now(),
      };
      if (!searching) {
        wish.shown = want;
        return list;
      }
      show(list, want > wish.shown && found.size >= wish.shown); // the list does not shrink while it loads again
    }
  }, { every, gentle: true, again });
  function showMore() {
    wish.items += step;
    result.reload();
  }
  return { ...result, showMore };
}

/** Returns the value after it has not changed for a moment. @param {string} value */
export function useSettled(value) {
  const [settled, setSettled] = useState(value);
  useLayoutEffect(() => {
    const timer = setTimeout(setSettled, value ? 200 : 0, value);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

const icons = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  key: "M14 3H7a2 2 0 0 0-2 2v14a2 2 0 0 0 2 2h10a2 2 0 0 0 2-2V8zM14 3v5h5",
  folder: "M3 7a2 2 0 0 1 2-2h4l2 2.5h8a2 2 0 0 1 2 2V17a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2z",
  lock: "M6 11h12a1 1 0 0 1 1 1v8a1 1 0 0 1-1 1H6a1 1 0 0 1-1-1v-8a1 1 0 0 1 1-1zM8 11V7a4 4 0 0 1 8 0v4",
  flag: "M5 21V4h13l-3 4.5 3 4.5H5",
  lease: "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18zM12 7v5l3 2",
  user: "M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8zM4 21a8 6.5 0 0 1 16 0",
  search: "M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM16 16l5 5",
  chevron: "M9 6l6 6-6 6",
  check: "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18zM8 12.5l3 3 5-6",
  warning: "M12 4 2.5 20h19zM12 10v5M12 17.4v.2",
  info: "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18zM12 11v6M12 7.5v.2",
  close: "M7 7l10 10M17 7 7 17",
  plus: "M12 5v14M5 12h14",
  theme: "M20 14.5A8.5 8.5 0 1 1 9.5 4 7 7 0 0 0 20 14.5z",
  activity: "M5 20v-7M12 20V4M19 20V9",
  services: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  exit: "M10 4H5v16h5M15 8l4 4-4 4M9 12h10",
};

/** @param {{name: keyof typeof icons}} props */
export const Icon = ({ name }) => html`<svg class="icon ${name}-icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${icons[name]} /></svg>`;

/** Returns a text with a capital letter and a full stop. @param {string} text */
const sentence = (text) => (/^\w+[ ,:]/.test(text) ? text[0].toUpperCase() + text.slice(1) : text).replace(/([^.!?])$/, "$1.");

/** Shows an error, if there is one. @param {{error?: Error & {needsLogin?: boolean}, note?: string}} props */
export const Failure = ({ error, note }) =>
  error && !error.needsLogin && html`<p class="notice bad" role="alert"><${Icon} name="warning" /><span>${sentence(error.message)}${note && " " + note}</span></p>`;

/** @param {{children: ComponentChildren}} props */
export const Notice = ({ children }) => html`<p class="notice"><${Icon} name="info" /><span>${children}</span></p>`;

/** Says that a certificate is not enough for some changes. @param {{what: string}} props */
export const NeedsLogin = ({ what }) =>
  html`<${Notice}>A client certificate is not enough to ${what}. Log in with a password, or run <code>coordd console</code>.<//>`;

/** Returns a time of the browser's clock, with its date if that is not today. @param {number} at */
export function clock(at) {
  const time = new Date(at), day = time.toDateString();
  return (day === new Date().toDateString() ? "" : day + " ") + time.toTimeString().slice(0, 8);
}

/** Marks the whole page if a load is outdated. It must be a child of main. @param {{of: Loaded<unknown>}} props */
export const Outdated = ({ of }) => of.outdated && html`
  <p class="notice warn outdated" role="alert"><${Icon} name="warning" /><span>
    <b>This page is out of date.</b> ${location.host} has had no current answer since ${clock(of.at ?? 0)}.
    The member may be down, frozen or cut off from its cluster. The page keeps trying.
  </span></p>`;

/** Shows the error of a load with the age of its data, or that it has no data yet. @param {{of: Loaded<unknown>}} props */
export const Progress = ({ of }) =>
  of.error ? html`<${Failure} error=${of.error} note=${of.at && `This is the state at ${clock(of.at)}.`} />` : of.data === undefined && html`<p class="loading" role="status">Loading…</p>`;

/** @param {{icon: keyof typeof icons, title: string, children?: ComponentChildren}} props */
export const Empty = ({ icon, title, children }) => html`<div class="empty"><${Icon} name=${icon} /><h3>${title}</h3><p>${children}</p></div>`;

/** Takes the place of a list that a filter has left empty. @param {{what: string, prefix: Bytes}} props */
export const NoMatch = ({ what, prefix }) => html`
  <div class="card"><${Empty} icon="search" title="No match">No ${what} in this list begins with <span class="name">${label(prefix)}</span>.<//></div>`;

/** Shows that something takes a while, and the part that is done if that is known. @param {{text: string, done?: number}} props */
export const Working = ({ text, done }) => html`
  <p class="loading time-left" role="status">${text}${done !== undefined && html`<${Bar} part=${done} />${Math.floor(100 * done)} %`}</p>`;

/** Ends a list. @param {{list: {data?: List<unknown>, showMore: () => void}}} props */
export const More = ({ list }) =>
  list.data?.searching ? html`<${Working} text="Searching…" done=${list.data.done} />`
    : list.data?.more && html`<div class="more"><button onClick=${list.showMore}>Show more</button></div>`;

/** @param {{value: string, onInput: (text: string) => void, label: string}} props */
export const Search = ({ value, onInput, label }) => html`
  <label class="search">
    <${Icon} name="search" />
    <input type="search" placeholder=${label} aria-label=${label} spellcheck=${false} value=${value}
      onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ e) => onInput(e.currentTarget.value)} />
    <kbd>/</kbd>
  </label>`;

/** @param {{name: Bytes}} props */
export const KeyLink = ({ name }) => html`<a class="name" href=${href("keys", { key: name })}>${label(name)}</a>`;

/** @param {{id: string}} props */
export const LeaseLink = ({ id }) => html`<a class="name" href=${href("leases", { id: leaseHex(id) })}>${leaseHex(id)}</a>`;

/** @param {{part: number, tone?: string}} props */
export const Bar = ({ part, tone = "" }) =>
  html`<span class="bar ${tone}"><span style=${{ width: `${Math.min(100, Math.max(0, 100 * part))}%` }}></span></span>`;

/** Shows the time left of a lease, in seconds. @param {{left: number, granted: number}} props */
export const TimeLeft = ({ left, granted }) => left < 0 ? html`<span class="muted">unknown</span>` : html`
  <span class="time-left"><${Bar} part=${left / granted} tone=${left < granted / 4 ? "warn" : ""} />
    <span>${duration(left)} <span class="muted">of ${duration(granted)}</span></span></span>`;

/** Shows a command for a shell. A click selects it. @param {{children: ComponentChildren}} props */
export const Command = ({ children }) => html`<pre class="command">${children}</pre>`;

/**
 * Keeps the user on the page while on is set. The browser asks before it unloads the page. A move within the page,
 * as by the button Back, cannot be prevented. So useGuard returns to the address at once, and sets asked.
 * release ends the guard, and leave also makes that move.
 * @param {boolean} on
 */
function useGuard(on) {
  const [asked, setAsked] = useState(false);
  const stop = useMemo(() => new AbortController(), [on]);
  useLayoutEffect(() => {
    const address = location.href, signal = stop.signal;
    if (!on) return setAsked(false);
    addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
    addEventListener("popstate", () => { // precedes hashchange, whose listeners then see the old address
      if (location.href === address) return;
      history.pushState(null, "", address);
      setAsked(true);
    }, { signal });
    return () => stop.abort();
  }, [stop]);
  const release = () => stop.abort();
  return { asked, release, stay: () => setAsked(false), leave: () => (release(), history.back()) };
}

/**
 * Shows a modal form. It closes when submit has succeeded, unless that returns "stay". Otherwise it shows the error. Without
 * close, the user cannot leave it. guard says what is lost if the user leaves. With it, the key Escape does not close the
 * form, and a question precedes each move to another address. submit can end that with release.
 * @param {{title: string, action: string, cancel?: string, danger?: boolean, kind?: string, guard?: string | false, children: ComponentChildren,
 *   submit: (fields: Record<string, string>, release: () => void) => Promise<unknown>, close?: () => void}} props
 * @returns {ComponentChildren}
 */
export function Dialog({ title, action, cancel = "Cancel", danger, kind = "", guard, submit, close, children }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [state, setState] = useState(/** @type {{busy?: boolean, error?: Error}} */ ({}));
  const { asked, release, stay, leave } = useGuard(Boolean(guard));
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    const field = document.activeElement; // typing continues its initial text
    if (field instanceof HTMLInputElement && field.type === "text") field.selectionStart = field.value.length;
    return () => element?.close(); // returns the focus
  }, []);
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  async function onSubmit(event) {
    event.preventDefault();
    if (state.busy || !action) return;
    const fields = /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(event.currentTarget)));
    setState({ busy: true });
    try {
      if (await submit(fields, release) === "stay") setState({});
      else close?.();
    } catch (error) {
      setState({ error: /** @type {Error} */ (error) });
    }
  }
  /** @param {KeyboardEvent & {currentTarget: HTMLFormElement}} event */
  const onKeyDown = (event) => event.key === "Enter" && !event.repeat && (event.ctrlKey || event.metaKey) && event.currentTarget.requestSubmit();
  // The first click of a double click can open or change the form. The second must not submit it, or check a box.
  const onClick = (/** @type {MouseEvent} */ event) => event.detail > 1 && event.preventDefault();
  const onClose = () => dialog.current?.isConnected && (close && !guard ? close() : dialog.current.showModal());
  return html`
    <dialog ref=${dialog} class=${kind} aria-label=${title} onClose=${onClose}>
      <form onSubmit=${onSubmit} onKeyDown=${onKeyDown} onClick=${onClick}>
        <h2>${title}</h2>
        ${children}
        <${Failure} error=${state.error} />
        <footer>
          ${close && html`<button type="button" onClick=${close}>${cancel}</button>`}
          ${action && html`<button class=${danger ? "danger" : "primary"} aria-busy=${Boolean(state.busy)}>${action}</button>`}
        </footer>
      </form>
    </dialog>
    ${asked && html`
      <${Dialog} title="Leave this page?" action="Leave" cancel="Stay" danger close=${stay} submit=${async () => (leave(), close?.())}><p>${guard}</p><//>`}`;
}
