// The page of services: periodic jobs, job queues, and groups with their instances and shards.

import { useState } from "./lib/hooks.js";
import { call, mayWrite } from "./api.js";
import { count, duration, label, moment, nameLabel, number, toBytes, unescaped, valueText } from "./text.js";
import { Dialog, Empty, Icon, LeaseLink, NoMatch, Notice, Progress, Search, href, html, useLoad, useSettled } from "./ui.js";

/**
 * These types are those of services.go and of package locklist.
 * @typedef {{check: string, text: string}} Problem
 * @typedef {{name: string, state: string, holder: string, period_ms: number, start: string, took_ms: number,
 *   next_due?: string, idle?: boolean, problem?: Problem}} Job
 * @typedef {{lease: string, record: string, shards?: number[], note?: string}} Instance
 * @typedef {{name: string, total_shards: number, unowned?: number[], instances: Instance[], problem?: Problem}} Group
 * @typedef {{role: string, job?: string, value?: string, value_cut?: boolean, lease?: string, worker?: string,
 *   attempts?: number, error?: string, since?: string, before?: boolean}} QueueEntry
 * @typedef {{name: string, length: number, paused: number, aside: number, workers: number, entries: QueueEntry[]}} Queue
 * @typedef {{jobs?: Job[], groups?: Group[], queues?: Queue[], more: number, cut?: string, partial?: boolean}} ServiceList
 */

/** @param {import("./ui.js").Props} props */
export function Services({ session }) {
  const [typed, setTyped] = useState("");
  const [forgetting, setForgetting] = useState("");
  const prefix = unescaped(useSettled(typed));
  const list = useLoad(prefix, (signal) => /** @type {Promise<ServiceList>} */ (call("services", { key: btoa(prefix) }, signal)),
    { every: 3000, gentle: true });
  const { jobs, groups, queues, more = 0, cut, partial } = list.data ?? {};
  return html`
    <header><h1>Jobs and shards</h1><${Search} label="Names that begin with" value=${typed} onInput=${setTyped} /></header>
    ${partial && html`<${Notice}>This page shows only the jobs and groups that your roles permit you to read.<//>`}
    ${cut && html`<${Notice}>Not all jobs and groups were examined: ${cut}. Type the beginning of a name.<//>`}
    ${more > 0 && html`<${Notice}>${number(more)} more are not shown. Those with problems come first. Type the beginning of a name.<//>`}
    <${Progress} of=${list} />
    ${list.data && !jobs && !groups && !queues && !cut && (prefix ? html`<${NoMatch} what="job or group" prefix=${prefix} />` : html`
      <div class="card"><${Empty} icon="services" title=${partial ? "No jobs or groups that you may read" : "No jobs or groups"}>
        To try a job, run <code>coordd lock --once-per 1h jobs/hourly date</code>.
      <//></div>`)}
    ${jobs && html`
      <section class="card jobs">
        <header><h2><${Icon} name="lease" />Periodic jobs</h2></header>
        <table>
          <thead><tr><th>Job</th><th>Once per</th><th>Last run</th><th>By</th><th>Started</th><th>Took</th><th>Next due</th><th></th></tr></thead>
          <tbody>${jobs.map((job) => html`<${JobRow} key=${job.name} job=${job} session=${session} forget=${() => setForgetting(job.name)} />`)}</tbody>
        </table>
      </section>`}
    ${queues?.map((queue) => html`<${JobQueueView} key=${queue.name} queue=${queue} />`)}
    ${groups?.map((group) => html`<${GroupView} key=${group.name} group=${group} />`)}
    ${forgetting && html`
      <${Dialog} title="Forget this job" action="Forget" danger close=${() => setForgetting("")}
        submit=${() => call("forget", { key: forgetting }).then(list.reload)}>
        <p class="name">${label(atob(forgetting))}</p>
        <p>This deletes the record of its last run, and ends its findings. If a caller runs the job again, it returns to this list.</p>
      <//>`}`;
}

/** The colors of the states of a job. @type {Record<string, string>} */
const tones = { succeeded: "good", failed: "bad", abandoned: "bad" };

/** @param {{job: Job, session?: import("./api.js").Session, forget: () => void}} props */
function JobRow({ job, session, forget }) {
  const key = atob(job.name) + ".last-run", time = (/** @type {string} */ text) => moment({ unixMs: Date.parse(text) });
  return html`
    <tr>
      <td class="name"><a href=${href("keys", { key })}>${label(atob(job.name))}</a></td>
      <td data-label="Once per">${duration(job.period_ms / 1000)}</td>
      <td><span class="badge ${tones[job.state] ?? ""}">${nameLabel(job.state)}</span> ${
        job.problem?.check === "job-overdue" && html`<span class="badge bad">overdue</span>`}<p>${job.problem?.text}</p></td>
      <td class="name">${nameLabel(job.holder)}</td>
      <td data-label="Started">${time(job.start)}</td>
      <td data-label="Took">${["succeeded", "failed", "stopped"].includes(job.state) ? duration(job.took_ms / 1000) : "–"}</td>
      <td data-label="Next due">${job.next_due ? time(job.next_due) : job.idle ? "now" : "–"}</td>
      <td class="actions">${job.idle && mayWrite(session, key) && html`<button onClick=${forget}>Forget</button>`}</td>
    </tr>`;
}

/** The texts of the roles in a job queue. @type {Record<string, string>} */
const roles = { oldest: "oldest job", busy: "busy worker", idle: "idle worker", paused: "paused", aside: "set aside" };

/** @param {{queue: Queue}} props */
function JobQueueView({ queue: { name, length, paused, aside, workers, entries } }) {
  const unlisted = Math.min(length, 1) + workers + paused + aside - entries.length;
  return html`
    <section class="card group job-queue">
      <header>
        <h2><${Icon} name="services" /><a class="name" href=${href("keys", { prefix: atob(name) + "/" })}>${label(atob(name))}</a></h2>
        ${aside > 0 && html`<span class="badge bad">${number(aside)} set aside</span>`}
        ${paused > 0 && html`<span class="badge warn">${number(paused)} paused</span>`}
        <span class="badge">${count(length, "job")}, ${count(workers, "worker")}</span>
      </header>
      ${aside > 0 && html`<p class="hint">To run the jobs that are set aside again, use <code>coordd locks --retry</code>.
        To delete them, use <code>--drop</code>.</p>`}
      <table>
        <thead><tr><th>Role</th><th>Job</th><th>Since</th><th>Worker or failure</th></tr></thead>
        <tbody>${entries.map((entry) => html`<${QueueRow} entry=${entry} />`)}</tbody>
      </table>
      ${unlisted > 0 && html`<p class="hint">${number(unlisted)} more are not shown. <code>coordd locks --queue-limit 0</code> lists all.</p>`}
    </section>`;
}

/** @param {{entry: QueueEntry}} props */
function QueueRow({ entry: { role, job, value = "", value_cut: cut, lease, worker = "", attempts, error = "", since, before } }) {
  return html`
    <tr>
      <td>${roles[role]}</td>
      <td class="name"><div>${valueText(atob(value))}${cut && "…"}</div><span class="muted">${job && nameLabel(job)}</span></td>
      <td data-label="Since">${since ? moment({ unixMs: Date.parse(since), before }) : "–"}</td>
      <td class="name">${lease && html`<${LeaseLink} id=${lease} /> ${nameLabel(worker)}`}
        ${attempts && html`<div>Attempt ${number(attempts)} has failed: ${valueText(toBytes(error))}</div>`}</td>
    </tr>`;
}

/** Returns ascending numbers as ranges, such as "0–3, 7". @param {number[]} all */
const ranges = (all) => all.map((n, i) => (all[i - 1] !== n - 1 ? `, ${n}` : all[i + 1] !== n + 1 ? `–${n}` : "")).join("").slice(2);

/** @param {{group: Group}} props */
function GroupView({ group: { name, total_shards: total, unowned, instances, problem } }) {
  const [shown, setShown] = useState(50);
  return html`
    <section class="card group">
      <header>
        <h2><${Icon} name="services" /><a class="name" href=${href("keys", { prefix: atob(name) + ".group/" })}>${label(atob(name))}</a></h2>
        ${unowned && html`<span class="badge ${problem ? "bad" : "warn"}">${number(unowned.length)} without an owner</span>`}
        <span class="badge">${count(instances.length, "instance")}${total > 0 && `, ${count(total, "shard")}`}</span>
      </header>
      ${problem && html`<p class="hint">${problem.text}</p>`}
      <table>
        <thead><tr><th>Instance</th><th>Record</th><th>Owns</th><th>Shards</th></tr></thead>
        <tbody>${instances.slice(0, shown).map(({ lease, record, shards = [], note }) => html`
          <tr key=${lease}>
            <td><${LeaseLink} id=${lease} /></td>
            <td class="name"><div>${valueText(toBytes(record))}</div></td>
            <td data-label="Owns">${number(shards.length)}</td>
            <td><div>${ranges(shards)}</div><span class="muted">${note}</span></td>
          </tr>`)}</tbody>
      </table>
      ${instances.length > shown && html`<div class="more"><button onClick=${() => setShown(2 * shown)}>Show more</button></div>`}
    </section>`;
}
