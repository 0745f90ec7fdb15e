// The overview: the state of the cluster, the findings of the doctor, members and plots.

import { useRef } from "./lib/hooks.js";
import { call } from "./api.js";
import { Plot, keep } from "./plot.js";
import { Quotas } from "./quotas.js";
import { count, duration, moment, number, size } from "./text.js";
import { Bar, Command, Icon, Outdated, Progress, clock, href, html, useLoad } from "./ui.js";

/** @import { Series } from "./plot.js" */
/** @import { Quota } from "./quotas.js" */

/**
 * These types are those of overview.go and of package doctor.
 * @typedef {{name: string, id: string, role: string, trouble: string, answers: boolean, may_restart: boolean, lag_entries: number,
 *   release: string, used_bytes: number, quota_bytes: number, disk_free_bytes: number, client_urls: string[]}} Member
 * @typedef {{cluster_id: string, condition: "healthy" | "degraded" | "unavailable", seen_by: string, leader: string, voters: number,
 *   working_voters: number, tolerated_failures: number, alarms: string[], last_backup_age_seconds: number | null, members: Member[],
 *   archive?: Archive, backup_fails?: string[], degraded_by?: string[], leader_moves?: Move[]}} Summary
 * @typedef {{from: string, to: string, age_seconds: number, evidence: string}} Move
 * @typedef {{text: string, command?: string}} Step
 * @typedef {{check: string, severity: "broken" | "urgent" | "advice", seen: string, means: string, next?: Step[], fallback?: boolean,
 *   details?: string[], order?: string}} Finding
 * @typedef {{unixMs: number, ageMs: number, writes: number, syncMs: number | null}} Point
 * @typedef {{summary: Summary, revision: string, endpoint: string, findings?: Finding[], quotas?: Quota[], restricted: boolean, points: Record<string, Point[]>}} State
 * @typedef {{rate: number, p99Ms: number | null}} Calls
 */

/** Lines collects the series of one plot. */
class Lines {
  /** @type {Map<string, Series & {last: number}>} */
  byName = new Map();

  /**
   * Adds a value, unless it is known already. Members repeat their samples, with the same stamp in milliseconds.
   * The value null means that there was nothing to measure, which does not interrupt the line.
   * @param {string} name @param {number | null} value @param {number} ageMs @param {number} stamp
   */
  add(name, value, ageMs = 0, stamp = Date.now()) {
    const series = this.byName.get(name) ?? { name, times: [], values: [], last: 0 };
    const time = (Date.now() - ageMs) / 1000;
    if (stamp < series.last + 200 || time <= (series.times.at(-1) ?? 0)) return;
    if (time > (series.times.at(-1) ?? time) + 30) { // the tab was hidden, or the member did not answer
      series.times.push(time - 1);
      series.values.push(null);
    }
    series.times.push(time);
    series.values.push(value ?? undefined);
    series.last = stamp;
    this.byName.set(name, series);
  }

  /** Returns the series without their old values. */
  all() {
    for (const series of this.byName.values()) {
      while (series.times[0] < Date.now() / 1000 - keep) {
        series.times.shift();
        series.values.shift();
      }
    }
    return [...this.byName.values()].filter((s) => s.times.length > 0).sort((a, b) => a.name.localeCompare(b.name));
  }
}

export function Overview() {
  const lines = useRef({ writes: new Lines(), syncs: new Lines() }).current;
  const state = useLoad("", async (signal) => {
    /** @type {State} */
    const next = await call("overview", {}, signal);
    for (const m of next.summary.members) {
      for (const p of next.points[m.id] ?? []) {
        if (m.role === "leader") lines.writes.add("cluster", p.writes, p.ageMs, p.unixMs); // other members may be cut off
        lines.syncs.add(m.name, p.syncMs, p.ageMs, p.unixMs);
      }
    }
    return next;
  }, { every: 2000 });
  const { summary, revision = "", findings = [], quotas = [], restricted = true } = state.data ?? {};
  const isProblem = (/** @type {Finding} */ f) => f.severity !== "advice" || !!summary?.degraded_by?.includes(f.check);
  return html`
    <${Outdated} of=${state} />
    <header>
      <h1>Overview</h1>
      ${summary && html`<span class="muted">Cluster <span class="name">${summary.cluster_id}</span>, as ${summary.seen_by} ${state.outdated ? `saw it at ${clock(state.at ?? 0)}` : "sees it"}</span>`}
    </header>
    <${Progress} of=${state} />
    ${summary && html`
      ${state.outdated ? html`<${Unknown} />` : html`<${Condition} summary=${summary} revision=${revision} />`}
      <${Findings} findings=${findings.filter(isProblem)} title="Problems" />
      <${Members} members=${summary.members} outdated=${state.outdated} serves=${summary.condition !== "unavailable"} />
      ${summary.condition !== "unavailable" && html`<${ServiceFindings} endpoint=${state.data?.endpoint} />`}
      <${Quotas} quotas=${quotas} />
      <div class="plots">
        <${Plot} title="Writes per second" unit="" series=${lines.writes.all()} />
        <${Plot} title="Mean time of an fsync" unit=" ms" series=${lines.syncs.all()} />
        ${!restricted && html`<${Activity} members=${summary.members} />`}
      </div>
      <${Findings} findings=${findings.filter((f) => !isProblem(f))} title="Advice" />
      ${restricted && html`<p class="muted">Users with the role root also see the calls of clients, and findings about settings and certificates.</p>`}`}`;
}

/** Says on another page that the member has no quorum, if that is so. */
export function NoQuorum() {
  const { data, outdated } = useLoad("", (signal) => /** @type {Promise<State>} */ (call("overview", {}, signal)), { every: 2000 });
  return data?.summary.condition === "unavailable" && !outdated && html`
    <p class="notice bad no-quorum" role="alert"><${Icon} name="warning" /><span>
      <b>No quorum.</b> ${data.summary.seen_by} sees no leader with a quorum, so it can neither read nor write.
      The <a href=${href("overview")}>overview</a> shows the cause and the next step.
    </span></p>`;
}

/** These findings have a load of their own, because it needs a quorum and reads the names of all keys. @param {{endpoint: string}} props */
function ServiceFindings({ endpoint }) {
  const { data, error } = useLoad("", (signal) => /** @type {Promise<{findings?: Finding[]}>} */ (call("services", { endpoint }, signal)),
    { every: 60_000, gentle: true });
  return error ? html`<p class="muted">Jobs and groups were not examined: ${error.message}</p>`
    : html`<${Findings} findings=${data?.findings ?? []} title="Problems of jobs and shards" />`;
}

/** Takes the place of an outdated condition. */
const Unknown = () => html`
  <section class="card condition">
    <div class="verdict"><${Icon} name="warning" /><div><h2>Unknown</h2><p class="muted">Open the console of another member, or run <code>coordd status</code>.</p></div></div>
  </section>`;

/**
 * @typedef {{location: string, newest_write_age_seconds: number | null, trouble: string, reason?: string,
 *   restorable: {since: string, encryption: string} | null}} Archive
 */

/** @param {{archive: Archive}} props */
function Restorable({ archive: { restorable, reason } }) {
  return html`<div><dt>Restorable</dt><dd title=${reason}>
    ${restorable ? `Since ${moment({ unixMs: Date.parse(restorable.since) })}, ${restorable.encryption}` : "Not confirmed"}
  </dd></div>`;
}

/** @param {{archive: Archive, healthy: boolean}} props */
function NewestArchived({ archive, healthy }) {
  const age = archive.newest_write_age_seconds;
  return html`<div><dt>Newest archived write</dt><dd title=${archive.location}>
    ${age === null ? "None known" : `${duration(age)} ago`}${archive.trouble && html` <span class="badge chip ${healthy ? "" : "bad"}">${archive.trouble}</span>`}
  </dd></div>`;
}

/** @param {{summary: Summary, revision: string}} props */
function Condition({ summary, revision }) {
  const { condition, tolerated_failures: tolerated, last_backup_age_seconds: backup } = summary;
  const move = summary.leader_moves?.[0];
  const [tone, title] = { healthy: ["good", "Healthy"], degraded: ["warn", "Degraded"], unavailable: ["bad", "Unavailable"] }[condition];
  const text = condition === "unavailable" ? `${summary.seen_by} sees no leader with a quorum.`
    : tolerated > 0 ? `Tolerates the failure of ${count(tolerated, "voter")}.` : "Tolerates no failure of a voter.";
  return html`
    <section class="card condition">
      <div class="verdict ${tone}"><${Icon} name=${tone === "good" ? "check" : "warning"} /><div><h2>${title}</h2><p class="muted">${text}</p></div></div>
      <dl class="facts">
        <div><dt>Leader</dt><dd>${summary.leader || "None known"}</dd></div>
        ${move && html`<div><dt>Leader moved</dt><dd title=${`Because ${move.evidence}`}>${move.from} to ${move.to}, ${duration(move.age_seconds)} ago</dd></div>`}
        <div><dt>Working voters</dt><dd>${summary.working_voters} of ${summary.voters}</dd></div>
        <div><dt>${condition === "unavailable" ? "Last known revision" : "Revision"}</dt><dd>${revision}</dd></div>
        ${(!summary.archive || backup !== null || summary.backup_fails) && html`<div><dt>Last backup</dt><dd>
          ${backup === null ? "None known" : `${duration(backup)} ago`}${summary.backup_fails && html` <span class="badge chip bad">fails</span>`}
        </dd></div>`}
        ${summary.archive && html`<${NewestArchived} archive=${summary.archive} healthy=${condition === "healthy"} /><${Restorable} archive=${summary.archive} />`}
        <div><dt>Alarms</dt><dd>${summary.alarms.length === 0 ? "None" : summary.alarms.map((a) => html`<span class="badge chip bad">${a}</span>`)}</dd></div>
      </dl>
    </section>`;
}

/** Shows the next step of a finding and its fallback, as `coordd doctor` does, and folds the rest. @param {{finding: Finding}} props */
function Steps({ finding: { next, fallback, details, order } }) {
  const show = (/** @type {Step} */ step) => html`<p>${step.text}</p>${step.command && html`<${Command}>${step.command}<//>`}`;
  const first = (next ?? []).slice(0, fallback ? 2 : 1);
  const later = (next ?? []).slice(first.length);
  return html`
    ${first.map(show)}
    ${order && html`<${Command}>${order}<//>`}
    ${(later.length > 0 || details) && html`
      <details>
        <summary>${later.length > 0 ? "Details and later steps" : "Details"}</summary>
        ${details?.map((text) => html`<p class="muted">${text}</p>`)}
        ${later.map(show)}
      </details>`}`;
}

/** @param {{findings: Finding[], title: string}} props */
function Findings({ findings, title }) {
  const kinds = { broken: ["bad", "Broken"], urgent: ["warn", "Urgent"], advice: ["info", "Advice"] };
  return findings.length > 0 && html`
    <section class="card" aria-label=${title}>
      <header><h2>${title}</h2></header>
      ${findings.map((f) => html`
        <article class="finding">
          <span class="badge kind ${kinds[f.severity][0]}">${kinds[f.severity][1]}</span>
          <div>
            <h3>${f.seen}</h3>
            <p class="muted">${f.means} <span class="name" title="See coordd manual docs/checks.md#${f.check}">(${f.check})</span></p>
            <${Steps} finding=${f} />
          </div>
        </article>`)}
      ${findings.some((f) => f.next?.some((step) => step.command?.includes("--cacert CA_FILE"))) && html`
        <p class="hint">In these commands, replace the names that end with _FILE by those of your files for TLS.</p>`}
    </section>`;
}

/** The lag is unknown unless the cluster serves. @param {{members: Member[], outdated?: boolean, serves: boolean}} props */
const Members = ({ members, outdated, serves }) => html`
  <section class="card" aria-label="Members">
    <table>
      <thead><tr><th>Member</th><th>Role</th><th>State</th><th>Lag</th><th>Space</th><th>Free disk</th><th>Release</th><th>Restart</th></tr></thead>
      <tbody>${members.map((m) => html`
        <tr key=${m.id}>
          <td title=${`Id ${m.id}`}><b>${m.name}</b> <span class="muted address">${m.client_urls[0]?.replace(/^https?:\/\//, "")}</span></td>
          <td>${outdated ? "–" : html`<span class="badge ${m.role === "leader" ? "info" : ""}">${m.role[0].toUpperCase() + m.role.slice(1)}</span>`}</td>
          <td>${outdated ? "Unknown" : m.trouble ? html`<span class="trouble">${m.trouble}</span>` : html`<span class="badge good dot">Works</span>`}</td>
          <td class="digits" data-label="Lag">${m.answers && serves && !outdated ? number(m.lag_entries) : "–"}</td>
          <td>${m.used_bytes > 0 ? html`
            <span class="time-left">
              ${m.quota_bytes > 0 && html`<${Bar} part=${m.used_bytes / m.quota_bytes} tone=${m.used_bytes > 0.8 * m.quota_bytes ? "bad" : ""} />`}
              <span>${size(m.used_bytes)} <span class="muted">${m.quota_bytes > 0 && `of ${size(m.quota_bytes)}`}</span></span>
            </span>` : "–"}
          </td>
          <td class="digits" data-label="Free disk">${m.disk_free_bytes > 0 ? size(m.disk_free_bytes) : "–"}</td>
          <td data-label="Release">${m.release || "–"}</td>
          <td data-label="Restart">${outdated ? "Unknown" : m.may_restart ? "Safe" : html`<span class="muted">Not safe</span>`}</td>
        </tr>`)}
      </tbody>
    </table>
  </section>`;

/** Shows the calls of the member that answers. Behind a load balancer, that can change. @param {{members: Member[]}} props */
function Activity({ members }) {
  const lines = useRef({ rates: new Lines(), times: new Lines() }).current;
  useLoad("", async (signal) => {
    /** @type {{member: string, reads: Calls, writes: Calls}} */
    const answer = await call("activity", {}, signal);
    const name = members.find((m) => m.id === answer.member)?.name ?? answer.member;
    for (const kind of /** @type {const} */ (["reads", "writes"])) {
      lines.rates.add(`${name} ${kind}`, answer[kind].rate);
      lines.times.add(`${name} ${kind}`, answer[kind].p99Ms);
    }
    return answer;
  }, { every: 1 });
  return html`
    <${Plot} title="Calls per second" unit="" series=${lines.rates.all()} />
    <${Plot} title="Latency, 99th percentile" unit=" ms" series=${lines.times.all()} />`;
}
