// The form that undoes a revision in a folder.

import { useLayoutEffect, useMemo, useState } from "./lib/hooks.js";
import { APIError, lines, read } from "./api.js";
import { Choice, Difference, Kind } from "./key.js";
import { count, label, number } from "./text.js";
import { Dialog, Failure, Notice, Progress, Working, html, useLoad } from "./ui.js";

/** @import { Bytes } from "./text.js" */

/**
 * Report is a line of the routes preview and undo, as in undo.go, with the items of all lines so far.
 * @typedef {"create" | "update" | "delete" | "conflict" | "lease_ended" | "too_large" | "lock" | "leased"} Action
 * @typedef {{key: string, action: Action}} Item
 * @typedef {{base: string, rights: string, partial?: boolean, items: Item[], counts: Partial<Record<Action, number>>,
 *   writing?: boolean, done: number, reverted: number, finished?: boolean, error?: string}} Report
 */

/** The changes, in the order of the versions that Kind knows. @type {Action[]} */
const changes = ["delete", "create", "update"];

/** The reasons for leaving a key. @type {[Action, string][]} */
const reasons = [
  ["conflict", "changed again"], ["lease_ended", "the lease of the old version has ended, or is hidden from you"], ["too_large", "too large for a request"],
  ["lock", "part of a lock or an election, or may be a claim, such as that of a job"], ["leased", "has or had a lease"],
];

const modes = ["Only this revision", "This and all later ones"];

/** Returns the number of keys that a report changes. @param {Report} report */
const planned = (report) => changes.reduce((sum, action) => sum + (report.counts[action] ?? 0), 0);

/**
 * Calls preview or undo, and returns the last report. It throws an error unless the route has finished.
 * @param {string} route @param {object} query @param {AbortSignal} signal @param {(report: Report) => void} show
 */
async function run(route, query, signal, show) {
  /** @type {Item[]} */
  let items = [];
  for await (const line of lines(route, query, signal)) {
    /** @type {Report} */
    const report = { ...line, items: (items = [...items, ...(line.items ?? [])]) };
    show(report);
    if (report.error) throw new APIError(report.error, 2);
    if (report.finished) return report;
  }
  throw new APIError(`${location.host} has ended the connection`, 14);
}

/**
 * Undoes a revision in a folder, or that revision and all later ones. It never writes a key that has changed after the preview.
 * @param {{prefix: Bytes, revision: string, wrote: () => void, close: () => void}} props
 */
export function Undo({ prefix, revision, wrote, close }) {
  const [mode, setMode] = useState(modes[0]);
  const [includeLeased, setIncludeLeased] = useState(false);
  const [state, setState] = useState(/** @type {{running?: boolean, accepted?: Report, report?: Report}} */ ({}));
  const stop = useMemo(() => new AbortController(), []);
  useLayoutEffect(() => () => stop.abort(), []);
  const later = mode === modes[1], query = { key: btoa(prefix), prefix: true, revision, later, includeLeased };
  const preview = useLoad(`${mode} ${includeLeased}`, (signal, /** @type {(part: Report) => void} */ show) => run("preview", query, signal, show), { once: true });
  const { running, report } = state, plan = state.accepted ?? preview.data; // a login loads a preview that the user has not accepted
  async function submit() {
    setState({ running: true, accepted: plan, report });
    try {
      const last = await run("undo", { ...query, base: plan?.base, rights: plan?.rights }, stop.signal,
        (part) => setState({ running: true, accepted: plan, report: part }));
      if (reasons.some(([action]) => (last.counts[action] ?? 0) > (plan?.counts[action] ?? 0))) return "stay";
    } finally {
      setState((old) => (old.report ? { ...old, running: false } : {}));
      wrote();
    }
  }
  const action = !plan?.finished || planned(plan) === 0 || report?.finished ? "" : report && !running ? "Continue" : `Undo ${count(planned(plan), "change")}`;
  const shown = report ?? plan;
  return html`
    <${Dialog} title=${`Undo revision ${revision}`} kind="wide" action=${action} danger=${later} submit=${submit} close=${close}
      cancel=${running ? "Stop" : report ? "Close" : "Cancel"} guard=${running && "The undo stops, and the keys that it has already written keep their new values."}>
      ${!running && !report && html`
        <div><${Choice} label="Revisions" options=${modes} chosen=${mode} choose=${setMode} /></div>
        <label class="check"><input type="checkbox" checked=${includeLeased} onChange=${() => setIncludeLeased(!includeLeased)} />Also undo keys with a lease</label>`}
      ${later && html`<p>This makes ${prefix ? "the folder" : "the whole store"} what it was at revision ${String(BigInt(revision) - 1n)}.
        It undoes <b>all later changes</b>, and deletes the keys that were created since.</p>`}
      ${prefix && html`<${Notice}>
        This changes keys only in the folder <span class="name">${label(prefix)}</span>. Other keys of the same revision stay as they are.<//>`}
      ${plan?.partial && html`<${Notice}>Keys that you may not read and write stay as they are.<//>`}
      <${Progress} of=${preview} />
      ${report ? html`<${Writes} report=${report} running=${running} />` : plan && html`<${Plan} plan=${plan} revision=${revision} failed=${preview.error} />`}
      ${shown && html`<${Left} report=${shown} />`}
    <//>`;
}

/** @param {{plan: Report, revision: string, failed?: Error}} props */
function Plan({ plan, revision, failed }) {
  const { create = 0, update = 0, delete: remove = 0 } = plan.counts;
  const items = plan.items.filter((item) => changes.includes(item.action)), rest = planned(plan) - items.length;
  return !failed && html`
    ${!plan.finished ? html`<${Working} text="Comparing…" done=${plan.done} />`
      : html`<h3>${planned(plan) === 0 ? "Nothing to change" : `${count(create, "key")} to create, ${number(update)} to update, ${number(remove)} to delete`}</h3>`}
    ${items.length > 0 && html`
      <div class="planned" tabindex="0">
        ${items.map((item) => html`<${Change} key=${item.key} item=${item} now=${plan.base} old=${String(BigInt(revision) - 1n)} />`)}
        ${rest > 0 && html`<p class="muted">and ${count(rest, "more key")}</p>`}
      </div>`}`;
}

/** Shows the change of a key from the revision now to the revision old. @param {{item: Item, now: string, old: string}} props */
function Change({ item, now, old }) {
  const key = atob(item.key);
  const versions = useLoad(now, (signal) => Promise.all([now, old].map((r) => read(key, r, signal))));
  return html`
    <p class="change"><${Kind} version=${changes.indexOf(item.action)} /><span class="name">${label(key)}</span></p>
    <${Failure} error=${versions.error} />
    ${versions.data && html`<${Difference} before=${versions.data[0]} after=${versions.data[1]} />`}`;
}

/** @param {{report: Report, running?: boolean}} props */
const Writes = ({ report, running }) => html`
  ${running && html`<${Working} text=${report.writing ? "Writing…" : "Comparing…"} done=${report.done} />`}
  <h3>${running || report.finished ? "Undid" : "Undid at least"} ${count(report.reverted, "change")}</h3>
  ${!running && !report.finished && html`<p>The undo was interrupted. It can continue, and still leaves the keys that have changed since the preview.</p>`}`;

/** Shows the keys that stay as they are. @param {{report: Report}} props */
const Left = ({ report }) => reasons.map(([action, reason]) => {
  const n = report.counts[action] ?? 0, items = report.items.filter((item) => item.action === action);
  return n > 0 && html`
    <div class="left">
      <h3>${count(n, "key")} left as ${n === 1 ? "it is" : "they are"}: ${reason}</h3>
      ${items.map((item) => html`<p class="name">${label(atob(item.key))}</p>`)}
      ${items.length > 0 && n > items.length && html`<p class="muted">and ${number(n - items.length)} more</p>`}
    </div>`;
});
