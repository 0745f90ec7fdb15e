// The page of users and roles.

import { useState } from "./lib/hooks.js";
import { call } from "./api.js";
import { Choice, GrantPermission, NewTenant, accessNames, nameField, passwordFields, passwordOf } from "./grants.js";
import { label, nameLabel, prefixEnd } from "./text.js";
import { Dialog, Icon, NeedsLogin, Notice, Progress, Search, href, html, useLoad, useSettled } from "./ui.js";

/** @import { Session } from "./api.js" */
/** @import { Fields, Permission } from "./grants.js" */

/**
 * @typedef {(title: string, action: string, content: unknown, route: string, body: (fields: Fields) => object) => () => void} Ask
 * @typedef {(form: (props: any) => unknown, props?: object) => () => void} Show
 */

/** The number of users, and of roles, that are shown at first. */
const step = 25;

/** Returns the users and roles whose names contain a text. @param {Session} session @param {string} text @param {number} limit @param {AbortSignal} signal */
async function load(session, text, limit, signal) {
  const ask = (/** @type {string} */ route, body = {}) => call("v3/auth/" + route, body, signal);
  /** @type {[{users?: string[]}, {roles?: string[]}]} */
  const [{ users = [] }, { roles = [] }] = session.root
    ? await Promise.all([ask("user/list"), ask("role/list")])
    : [{ users: session.user ? [session.user] : [] }, session];
  const [userNames, roleNames] = [users, roles].map((names) => names.filter((name) => name.toLowerCase().includes(text.toLowerCase())));
  const orDeleted = (/** @type {Error} */ error) => (/not found/.test(error.message) ? {} : Promise.reject(error));
  return {
    allRoles: [...new Set([...roles, "root"])],
    filtered: text !== "",
    more: Math.max(userNames.length, roleNames.length) > limit,
    users: await Promise.all(userNames.slice(0, limit).map(async (name) =>
      ({ name, roles: /** @type {string[]} */ ((await ask("user/get", { name }).catch(orDeleted)).roles ?? []) }))),
    roles: await Promise.all(roleNames.slice(0, limit).map(async (name) =>
      ({ name, permissions: /** @type {Permission[]} */ ((await ask("role/get", { role: name }).catch(orDeleted)).perm ?? []) }))),
  };
}

/** @param {import("./ui.js").Props} props */
export function Users({ session }) {
  const [typed, setTyped] = useState("");
  const [limit, setLimit] = useState(step);
  const [form, setForm] = useState(/** @type {unknown} */ (null));
  const text = useSettled(typed);
  // Each lookup of a user or a role is a line in the audit log, so they are loaded only when their revision changes.
  const all = useLoad("", async (signal) => load(await call("session", {}, signal), text, limit, signal),
    { gentle: true, again: `${session?.auth} ${session?.revision} ${limit} ${text}` });
  /** Returns a handler that opens a form. @type {Ask} */
  const open = (title, action, content, route, body) => () => setForm(html`
    <${Dialog} title=${title} action=${action} danger=${/^(Delete|Revoke)$/.test(action)} close=${() => setForm(null)}
      submit=${async (/** @type {Fields} */ fields) => call(route, body(fields)).then(all.reload)}>${content}<//>`);
  /** Returns a handler that opens a form of grants.js. @type {Show} */
  const show = (component, props) => () => setForm(html`<${component} ...${props} changed=${all.reload} close=${() => setForm(null)} />`);
  const ask = session?.root && !session.readOnly && !session.byCertificate ? open : null;
  return html`
    <header><h1>Users and roles</h1><${Search} label="Search names" value=${typed} onInput=${setTyped} /></header>
    ${session && !session.auth && html`<${Notice}>
      Authentication is disabled, so everybody may do everything. To enable it, add the user root, and run <code>coordd auth enable</code>.<//>`}
    ${session && !session.root && html`<${Notice}>This page shows your own roles. Only users with the role root see and change the others.<//>`}
    ${session?.root && !session.readOnly && session.byCertificate && html`<${NeedsLogin} what="change users and roles" />`}
    <${Progress} of=${all} />
    ${all.data && html`
      <${UserTable} users=${all.data.users} allRoles=${all.data.allRoles} filtered=${all.data.filtered} ask=${ask} show=${show} />
      <${RoleTable} roles=${all.data.roles} filtered=${all.data.filtered} ask=${ask} show=${show} />
      ${all.data.more && html`<div class="more"><button onClick=${() => setLimit(limit + step)}>Show more</button></div>`}`}
    ${form}`;
}

/** @param {{label: string, onClick: () => void}} props */
const Remove = ({ label, onClick }) => html`<button class="remove" aria-label=${label} title=${label} onClick=${onClick}><${Icon} name="close" /></button>`;

/** @param {{users: {name: string, roles: string[]}[], allRoles: string[], filtered: boolean, ask: Ask | null, show: Show}} props */
function UserTable({ users, allRoles, filtered, ask, show }) {
  const add = ask?.("New user", "Add", html`${nameField()}${passwordFields(false)}`,
    "v3/auth/user/add", (f) => ({ name: f.name, password: passwordOf(f), options: { no_password: f.password === "" } }));
  return html`
    <section class="card" aria-label="Users">
      <header><h2>Users</h2>${add && html`
        <button onClick=${show(NewTenant)}><${Icon} name="plus" />New tenant</button>
        <button onClick=${add}><${Icon} name="plus" />New user</button>`}
      </header>
      ${users.length === 0 ? html`<p class="hint">${filtered ? "No user matches the search." : "No users."}</p>` : html`
        <table>
          <thead><tr><th>Name</th><th>Roles</th><th></th></tr></thead>
          <tbody>${users.map(({ name, roles }) => {
            const shown = nameLabel(name), others = allRoles.filter((role) => !roles.includes(role));
            const choice = html`<${Choice} label="Role" name="role" options=${others.map((role) => [role, nameLabel(role)])} />`;
            return html`
              <tr key=${name}>
                <td class="name">${shown}</td>
                <td>${roles.length === 0 && html`<span class="muted">none</span>`}${roles.map((role) => html`
                  <span class="badge chip ${role === "root" ? "warn" : "info"}"><span class="name">${nameLabel(role)}</span>${ask && html`
                    <${Remove} label=${`Revoke ${nameLabel(role)} from ${shown}`} onClick=${ask("Revoke a role", "Revoke",
                      html`<p>The user <b>${shown}</b> loses the role <b>${nameLabel(role)}</b>.</p>`, "v3/auth/user/revoke", () => ({ name, role }))} />`}
                  </span>`)}
                </td>
                <td class="actions">${ask && html`
                  ${others.length > 0 && html`
                    <button class="link" onClick=${ask(`Grant a role to ${shown}`, "Grant", choice, "v3/auth/user/grant", (f) => ({ user: name, role: f.role }))}>Grant role</button>`}
                  <button class="link" onClick=${ask(`New password for ${shown}`, "Change", passwordFields(true), "password",
                    (f) => ({ name, password: passwordOf(f) }))}>Change password</button>
                  <button class="link careful" onClick=${ask("Delete a user", "Delete",
                    html`<p>All calls of the user <b>${shown}</b> fail from now on.</p>`, "v3/auth/user/delete", () => ({ name }))}>Delete</button>`}
                </td>
              </tr>`;
          })}</tbody>
        </table>`}
    </section>`;
}

/** Shows the keys of a permission. @param {{of: Permission}} props */
function PermittedKeys({ of }) {
  const key = atob(of.key ?? ""), end = atob(of.range_end ?? "");
  if (end === "") return html`<a class="name" href=${href("keys", { key })}>${label(key)}</a>`;
  if (end === "\0") return key <= "\0" ? "all keys" : html`<span>from <span class="name">${label(key)}</span> on</span>`;
  if (end === prefixEnd(key)) return html`<span><span class="muted">prefix </span><a class="name" href=${href("keys", { prefix: key })}>${label(key)}</a></span>`;
  return html`<span>from <span class="name">${label(key)}</span> to before <span class="name">${label(end)}</span></span>`;
}

/** @param {{roles: {name: string, permissions: Permission[]}[], filtered: boolean, ask: Ask | null, show: Show}} props */
function RoleTable({ roles, filtered, ask, show }) {
  const add = ask?.("New role", "Add", nameField(), "v3/auth/role/add", (f) => ({ name: f.name }));
  return html`
    <section class="card" aria-label="Roles">
      <header><h2>Roles</h2>${add && html`<button onClick=${add}><${Icon} name="plus" />New role</button>`}</header>
      ${roles.length === 0 ? html`<p class="hint">${filtered ? "No role matches the search." : "No roles."}</p>` : html`
        <table>
          <thead><tr><th>Name</th><th>Permissions</th><th></th></tr></thead>
          <tbody>${roles.map(({ name, permissions }) => html`
            <tr key=${name}>
              <td class="name">${nameLabel(name)}</td>
              <td>${name === "root" ? "Everything" : permissions.length === 0 ? html`<span class="muted">none</span>` : permissions.map((p) => html`
                <div class="change">
                  <span class="badge access">${accessNames[p.permType ?? "READ"]}</span><${PermittedKeys} of=${p} />
                  ${ask && html`<${Remove} label=${`Revoke the permission for ${label(atob(p.key ?? ""))}`} onClick=${ask("Revoke a permission", "Revoke",
                    html`<p>The role <b>${nameLabel(name)}</b> loses its permission for <${PermittedKeys} of=${p} />.</p>`,
                    "v3/auth/role/revoke", () => ({ role: name, key: p.key, range_end: p.range_end }))} />`}
                </div>`)}
              </td>
              <td class="actions">${ask && name !== "root" && html`
                <button class="link" onClick=${show(GrantPermission, { role: name })}>Grant permission</button>
                <button class="link careful" onClick=${ask("Delete a role", "Delete",
                  html`<p>All users lose the role <b>${nameLabel(name)}</b>.</p>`, "v3/auth/role/delete", () => ({ role: name }))}>Delete</button>`}
              </td>
            </tr>`)}
          </tbody>
        </table>`}
    </section>`;
}
