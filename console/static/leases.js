// The page of leases, and the view of one lease.

import { useRef, useState } from "./lib/hooks.js";
import { call } from "./api.js";
import { count, leaseHex, leaseID, nameLabel, number } from "./text.js";
import { Dialog, Empty, Icon, KeyLink, LeaseLink, More, NeedsLogin, Notice, Progress, Search, TimeLeft, href, html, useList, useLoad } from "./ui.js";

/** @typedef {{id: string, name?: string, owner?: string, left: number, granted: number, keys?: string[], count: number, hidden?: boolean}} Lease */

/** @param {import("./ui.js").Props} props */
export function Leases({ session, params }) {
  const [typed, setTyped] = useState("");
  const id = leaseID(params.id ?? "");
  /** @param {SubmitEvent} event */
  function find(event) {
    event.preventDefault();
    location.hash = href("leases", typed.trim() ? { id: encodeURIComponent(typed.trim()) } : {});
  }
  return html`
    <header>
      <h1>${params.id ? html`<a href=${href("leases")}>Leases</a>` : "Leases"}</h1>
      <form onSubmit=${find}><${Search} label="Open an id in hex" value=${typed} onInput=${setTyped} /></form>
    </header>
    ${id && session?.byCertificate && !session.readOnly && html`<${NeedsLogin} what="revoke a lease" />`}
    ${id ? html`<${LeaseView} key=${id} id=${id} writable=${session && !session.readOnly && !session.byCertificate} />`
      : params.id ? html`<div class="card"><${Empty} icon="lease" title="This is not a lease id">An id has up to 16 hex digits.<//></div>`
      : html`${session?.auth && html`<${Limits} />`}<${LeaseList} />`}`;
}

/** Shows the limits of users with isolated leases. */
function Limits() {
  const list = useList("limits", {}, (/** @type {{user: string, leases: number, max: number}} */ limit) => limit.user, { step: 5, every: 2000 });
  const items = list.data?.items ?? [];
  return items.length > 0 && html`
    <section class="card">
      <header><h2>Limits</h2></header>
      <table>
        <thead><tr><th>Owner</th><th>Leases, without keys with a TTL</th></tr></thead>
        <tbody>${items.map(({ user, leases, max }) => html`
          <tr key=${user}>
            <td class="name">${nameLabel(user)}</td>
            <td>${number(leases)} of ${number(max)}${leases >= max && ": new ones are refused"}</td>
          </tr>`)}
        </tbody>
      </table>
      <${More} list=${list} />
    </section>`;
}

function LeaseList() {
  const list = useList("leases", {}, (/** @type {Lease} */ lease) => lease.id, { step: 50, every: 1000 });
  const { items = [], total = 0, partial, searching } = list.data ?? {};
  const owned = items.some((lease) => lease.owner);
  return html`
    ${partial && html`<${Notice}>This page shows only your own leases, and those of keys that your roles permit you to read.<//>`}
    <${Progress} of=${list} />
    ${list.data && !searching && items.length === 0 && html`
      <div class="card"><${Empty} icon="lease" title=${partial ? "No leases that you may see" : "No leases"}>To try one, run <code>coordd lease grant 60</code>.<//></div>`}
    ${items.length > 0 && html`
      <section class="card">
        <header><h2>${total > items.length ? `First ${number(items.length)} of ` : ""}${count(total || items.length, "lease")}</h2></header>
        <table>
          <thead><tr><th>Lease</th>${owned && html`<th>Owner</th>`}<th>Time left</th><th>Keys</th></tr></thead>
          <tbody>${items.map((lease) => html`
            <tr key=${lease.id}>
              <td><${LeaseLink} id=${lease.id} />${lease.name && html`<div class="name">${nameLabel(lease.name)}</div>`}</td>
              ${owned && html`<td class="name">${nameLabel(lease.owner ?? "")}</td>`}
              <td><${TimeLeft} left=${lease.left} granted=${lease.granted} /></td>
              <td>
                ${lease.keys?.map((key) => html`<div><${KeyLink} name=${atob(key)} /></div>`) ?? html`<span class="muted">${lease.hidden ? "not all readable" : "none"}</span>`}
                ${lease.keys && lease.count > lease.keys.length && html`<span class="muted">and ${number(lease.count - lease.keys.length)} more</span>`}
              </td>
            </tr>`)}
          </tbody>
        </table>
      </section>`}
    <${More} list=${list} />`;
}

/** @param {{id: string, writable?: boolean}} props */
function LeaseView({ id, writable }) {
  const [shown, setShown] = useState(100);
  const [revoking, setRevoking] = useState(false);
  const refused = useRef(false); // each refusal is a line in the audit log
  const lease = useLoad(id, async (signal) => {
    const ask = (/** @type {boolean} */ keys) => call("v3/lease/timetolive", { ID: id, keys, with_name: keys, with_owner: keys }, signal);
    const answer = await ask(!refused.current).catch((error) => {
      if (!error.denied) throw error;
      refused.current = true;
      return ask(false);
    });
    /** @type {string[]} */
    const keys = (answer.keys ?? []).map(atob).sort();
    return { name: String(answer.name ?? ""), owner: String(answer.owner ?? ""), left: Number(answer.TTL ?? 0), granted: Number(answer.grantedTTL ?? 0), keys, hidden: refused.current };
  }, { every: 1000, gentle: true });
  if (!lease.data) return html`<${Progress} of=${lease} />`;
  const { name, owner, left, granted, keys, hidden } = lease.data;
  if (granted === 0) {
    return html`<div class="card"><${Empty} icon="lease" title="This lease does not exist">The lease ${leaseHex(id)} may have expired, or was revoked.<//></div>`;
  }
  return html`
    <${Progress} of=${lease} />
    <section class="card">
      <header>
        <h2><${Icon} name="lease" /><span class="name">${leaseHex(id)}</span></h2>
        ${writable && !hidden && html`<button class="careful" onClick=${() => setRevoking(true)}>Revoke</button>`}
      </header>
      <dl class="facts">
        ${name && html`<div><dt>Name</dt><dd class="name">${nameLabel(name)}</dd></div>`}
        ${owner && html`<div><dt>Owner</dt><dd class="name">${nameLabel(owner)}</dd></div>`}
        <div><dt>Time left</dt><dd><${TimeLeft} left=${left} granted=${granted} /></dd></div>
        <div><dt>Keys</dt><dd>${hidden ? "Your roles do not permit reading all of them." : number(keys.length)}</dd></div>
      </dl>
      ${keys.length > 0 && html`
        <table><tbody>${keys.slice(0, shown).map((key) => html`<tr key=${key}><td><${KeyLink} name=${key} /></td></tr>`)}</tbody></table>`}
      ${keys.length > shown && html`<div class="more"><button onClick=${() => setShown(shown + 500)}>Show more</button></div>`}
    </section>
    ${revoking && html`
      <${Dialog} title="Revoke this lease" action="Revoke" danger close=${() => setRevoking(false)}
        submit=${() => call("v3/lease/revoke", { ID: id }).then(lease.reload)}>
        <p>This deletes ${count(keys.length, "key")}, and releases the locks of the lease. Their holder may still be working.</p>
      <//>`}`;
}
