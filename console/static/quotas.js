// The quotas of prefixes on the overview.

import { number, size } from "./text.js";
import { Bar, html } from "./ui.js";

/**
 * This type is that of overview.go.
 * @typedef {{prefix: string, keys: number, maxKeys: number, bytes: number, maxBytes: number, counting: boolean}} Quota
 */

/** The number of quotas at which a member ends the list. */
const described = 200;

/** @param {{used: number, limit: number, text: (n: number) => string, note?: string}} props */
const Usage = ({ used, limit, text, note = "" }) => html`
  <span class="time-left">
    ${limit > 0 && html`<${Bar} part=${Math.min(used / limit, 1)} tone=${used >= 0.8 * limit ? "bad" : ""} />`}
    <span>${text(used)} <span class="muted">${limit > 0 && `of ${text(limit)}`} ${note}</span></span>
  </span>`;

/** @param {{quotas: Quota[]}} props */
export const Quotas = ({ quotas }) => quotas.length > 0 && html`
  <section class="card" aria-label="Quotas">
    <header><h2>Quotas</h2></header>
    <table>
      <thead><tr><th>Prefix</th><th>Keys</th><th>Size with history</th></tr></thead>
      <tbody>${quotas.map((q) => html`
        <tr key=${q.prefix}>
          <td><span class="name">${q.prefix}</span></td>
          <td data-label="Keys"><${Usage} used=${q.keys} limit=${q.maxKeys} text=${number} /></td>
          <td data-label="Size"><${Usage} used=${q.bytes} limit=${q.maxBytes} text=${size} note=${q.counting ? "(counting)" : ""} /></td>
        </tr>`)}
      </tbody>
    </table>
    ${quotas.length >= described && html`<p class="hint">These are the ${described} fullest. <code>coordd quota list</code> prints all.</p>`}
  </section>`;
