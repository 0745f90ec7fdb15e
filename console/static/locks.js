// The page of locks and elections.

import { useState } from "./lib/hooks.js";
import { call } from "./api.js";
import { label, moment, nameLabel, number, unescaped } from "./text.js";
import { Empty, Failure, Icon, LeaseLink, More, NoMatch, Notice, Progress, Search, TimeLeft, href, html, useList, useLoad, useSettled } from "./ui.js";

/**
 * @typedef {{name?: string, lease: string, token: string, leftMs: number, grantedMs: number, shared?: boolean, guard?: boolean,
 *   value?: string, data?: string, since?: import("./text.js").Moment}} Owner
 * @typedef {{name: string, election: boolean, limit?: number, holders?: Owner[], waiters?: Owner[], holding: number,
 *   waiting: number, error?: string}} Queue
 */

/** The number of queues in one request. */
const step = 25;

export function Locks() {
  const [typed, setTyped] = useState("");
  const prefix = unescaped(useSettled(typed));
  const list = useList("locks", { key: btoa(prefix) }, (/** @type {string} */ name) => name, { step, every: 2000 });
  const names = list.data?.items.toSorted((a, b) => (atob(a) < atob(b) ? -1 : 1)) ?? [];
  const queues = useLoad(prefix, async (signal) => {
    /** @type {Queue[]} */
    const all = [];
    for (let i = 0; i < names.length; i += step) all.push(...(await call("queues", { names: names.slice(i, i + step) }, signal)).items);
    return all.filter((q) => q.holding > 0 || q.error);
  }, { every: 1000, gentle: true, again: names.join() });
  return html`
    <header><h1>Locks and elections</h1><${Search} label="Names that begin with" value=${typed} onInput=${setTyped} /></header>
    ${list.data?.partial && html`<${Notice}>This page shows only the queues that your roles permit you to read.<//>`}
    <${Progress} of=${list.error || !list.data ? list : queues} />
    ${list.data && !list.data.searching && names.length === 0 && (prefix ? html`<${NoMatch} what="lock or election" prefix=${prefix} />` : html`
      <div class="card"><${Empty} icon="lock" title=${list.data.partial ? "No locks that you may read" : "Nobody holds a lock"}>
        To try one, run <code>coordd lock jobs/nightly sleep 60</code> in two terminals. See also <a href=${href("services")}>Jobs and shards</a>.
      <//></div>`)}
    ${queues.data?.map((queue) => html`<${QueueView} key=${queue.name} queue=${queue} />`)}
    <${More} list=${list} />`;
}

/** A key below the name of a lock that is neither a holder nor a waiter. @param {{name: string}} props */
function DataRow({ name }) {
  return html`
    <tr>
      <td><span class="badge bad">Data</span></td>
      <td colspan="5"><a class="name" href=${href("keys", { key: name })}>${label(name)}</a> blocks the lock. Move this key, or use another name for the lock.</td>
    </tr>`;
}

/** @param {{queue: Queue}} props */
function QueueView({ queue }) {
  const { election, limit, holders = [], waiters = [], holding, waiting } = queue;
  const name = atob(queue.name), hidden = holding - holders.length + waiting - waiters.length;
  const kind = election ? "Election" : limit ? `Semaphore, ${number(holding)} of ${number(limit)}` : "Lock";
  /** @param {Owner} owner */
  const mode = (owner) => (owner.shared ? "shared" : limit ? `one of ${number(limit)}` : "exclusive");
  /** @param {Owner} owner @param {unknown} place */
  const row = (owner, place) => owner.data ? html`<${DataRow} key=${owner.data} name=${atob(owner.data)} />` : html`
    <tr key=${`${owner.lease} ${owner.token}`}>
      <td>${place}</td>
      <td class="name">${nameLabel(owner.name ?? "")}</td>
      <td>${owner.lease === "0" ? html`<span class="muted">none</span>` : html`<${LeaseLink} id=${owner.lease} />`}</td>
      <td class="digits" data-label="Token">${owner.token}</td>
      <td>${owner.lease !== "0" && html`<${TimeLeft} left=${owner.leftMs / 1000} granted=${owner.grantedMs / 1000} />`}</td>
      <td class=${election ? "name" : "muted"}>${election ? label(atob(owner.value ?? "")) : mode(owner)}${
        owner.since && html`<time>since ${moment(owner.since)}</time>`}</td>
    </tr>`;
  return html`
    <section class="card queue">
      <header>
        <h2><${Icon} name=${election ? "flag" : "lock"} /><a class="name" href=${href("keys", { prefix: name + "/" })}>${label(name)}</a></h2>
        ${waiting > 0 && html`<span class="badge ${election ? "" : "warn"}">${number(waiting)} waiting</span>`}
        <span class="badge">${kind}</span>
      </header>
      ${queue.error ? html`<${Failure} error=${new Error(queue.error.replace("etcdserver: ", ""))} />` : html`
        <table>
          <thead><tr><th>Place</th><th>Name</th><th>Lease</th><th>Fencing token</th><th>Time left</th><th>${election ? "Value" : "Mode"}</th></tr></thead>
          <tbody>
            ${holders.map((owner) => row(owner, owner.guard ? html`<span class="badge warn">Lock delay</span>`
              : html`<span class="badge good">${election ? "Leader" : "Holder"}</span>`))}
            ${waiters.map((owner, i) => row(owner, html`<span class="muted">${election ? "Candidate" : "Waiter"} ${i + 1}</span>`))}
          </tbody>
        </table>`}
      ${hidden > 0 && html`<p class="hint">${number(hidden)} more are not shown.</p>`}
    </section>`;
}
