// The page of the busiest prefixes, clients, watchers and locks at one member.

import { useState } from "./lib/hooks.js";
import { call } from "./api.js";
import { label, number, rounded } from "./text.js";
import { Bar, Empty, Outdated, Progress, href, html, useLoad } from "./ui.js";

/** @import { Bytes } from "./text.js" */

/**
 * These types are those of activity.go.
 * @typedef {{name: string, value: number}} Tally
 * @typedef {{member: string, prefixes: Tally[], clients: Tally[], watches: Tally[], locks: Tally[], waiters: Tally[]}} Counts
 */

/** The number of rows that a list shows at first. */
const firstRows = 8;

/** @param {import("./ui.js").Props} props */
export function Activity({ session }) {
  if (session?.root) return html`<${Busiest} />`;
  return html`
    <header><h1>Activity</h1></header>
    ${session && html`<div class="card"><${Empty} icon="lock" title="No access">Only users with the role root see the calls of clients.<//></div>`}`;
}

function Busiest() {
  const [paused, setPaused] = useState(/** @type {Counts | null} */ (null));
  const counts = useLoad("", (signal) => /** @type {Promise<Counts>} */ (call("activity", {}, signal)), { every: 1 });
  /** @type {{id: string, name: string}[]} */
  const members = useLoad("", (signal) => call("overview", {}, signal)).data?.summary.members ?? [];
  const shown = paused ?? counts.data;
  const member = members.find((m) => m.id === shown?.member)?.name ?? shown?.member;
  const toKeys = (/** @type {Bytes} */ name) => href("keys", name.endsWith("/") ? { prefix: name } : { key: name });
  return html`
    <${Outdated} of=${counts} />
    <header>
      <h1>Activity</h1>
      <span class="spacer"></span>
      <span class="muted">${shown ? `${paused ? "Paused. " : ""}At member ${member}, counted for 2 seconds` : "Counting for 2 seconds…"}</span>
      ${shown && html`<button onClick=${() => setPaused(paused ? null : shown)}>${paused ? "Continue" : "Pause"}</button>`}
    </header>
    ${counts.error && html`<${Progress} of=${counts} />`}
    <div class="plots">
      <${Tallies} title="Prefixes" unit="Operations per second" list=${shown?.prefixes} link=${toKeys} />
      <${Tallies} title="Clients" unit="Calls per second" list=${shown?.clients} />
      <${Tallies} title="Watchers" unit="Events per second" list=${shown?.watches} />
      <${Tallies} title="Locks and elections" unit="Requests per second" list=${shown?.locks} waiters=${shown?.waiters} />
    </div>`;
}

/** @param {{title: string, unit: string, list?: Tally[], waiters?: Tally[], link?: (name: Bytes) => string}} props */
function Tallies({ title, unit, list, waiters, link }) {
  const [whole, setWhole] = useState(false);
  const onlyWaiting = (waiters ?? []).filter((w) => !list?.some((t) => t.name === w.name)).map((w) => ({ name: w.name, value: 0 }));
  const rows = [...(list ?? []), ...onlyWaiting];
  /** @param {Bytes} name */
  const cell = (name) => (link && name.length < 128 ? html`<a href=${link(name)}>${label(name)}</a>` : label(name)); // longer names are cut
  return html`
    <section class="card tallies" aria-label=${title}>
      <header><h2>${title}</h2></header>
      ${rows.length === 0 ? html`<p class="hint">${list ? "None in this interval." : "Counting…"}</p>` : html`
        <table>
          <thead><tr><th>Name</th>${waiters && html`<th>Waiting</th>`}<th>${unit}</th></tr></thead>
          <tbody>${rows.slice(0, whole ? undefined : firstRows).map((t) => html`
            <tr key=${t.name}>
              <td class="name">${cell(atob(t.name))}</td>
              ${waiters && html`<td class="digits">${number(waiters.find((w) => w.name === t.name)?.value ?? 0)}</td>`}
              <td><span class="time-left"><${Bar} part=${t.value / (rows[0].value || 1)} />${rounded(t.value)}</span></td>
            </tr>`)}
          </tbody>
        </table>`}
      ${!whole && rows.length > firstRows && html`<div class="more"><button onClick=${() => setWhole(true)}>Show all ${rows.length}</button></div>`}
    </section>`;
}
