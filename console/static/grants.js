// The forms that give access: a role for a user, a permission for a role, and a new tenant. None of them preselects a right.

import { useState } from "./lib/hooks.js";
import { call } from "./api.js";
import { nameLabel, prefixEnd, unescaped } from "./text.js";
import { Dialog, Notice, html } from "./ui.js";

/**
 * @typedef {{permType?: "READ" | "WRITE" | "READWRITE", key?: string, range_end?: string}} Permission
 * @typedef {Record<string, string>} Fields
 * @typedef {{changed: () => void, close: () => void}} FormProps
 */

export const accessNames = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" };

export const nameField = () => html`<label>Name <input name="name" required autofocus autocomplete="off" spellcheck=${false} /></label>`;

/** @param {boolean} required */
export const passwordFields = (required) => html`
  <label>Password <input name="password" type="password" autocomplete="new-password" required=${required} /></label>
  <label>Password again <input name="again" type="password" autocomplete="new-password" required=${required} /></label>
  ${!required && html`<p class="muted">Without a password, the user needs a client certificate, and cannot get a password later.</p>`}`;

/** @param {Fields} fields */
export function passwordOf(fields) {
  if (fields.password !== fields.again) throw new Error("The passwords differ.");
  return fields.password;
}

/** Shows a list from which the user must choose. Each option is a value and its text. @param {{label: string, name: string, options: string[][]}} props */
export const Choice = ({ label, name, options }) => html`
  <label>${label} <select name=${name} required>
    <option value="">Choose…</option>
    ${options.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
  </select></label>`;

/**
 * A grant replaces the role's permission for the same keys. If that takes a right away, the form says so, and writes
 * only after the user has checked a box.
 * @param {FormProps & {role: string}} props
 */
export function GrantPermission({ role, changed, close }) {
  const [replacement, setReplacement] = useState(/** @type {{id: string, text: string} | null} */ (null));
  /** @param {Fields} fields */
  async function submit(fields) {
    const key = unescaped(fields.key);
    const access = /** @type {keyof typeof accessNames} */ (fields.access);
    const perm = { permType: access, key: btoa(key), range_end: btoa(fields.scope === "prefix" ? prefixEnd(key) || "\0" : "") };
    /** @type {{perm?: Permission[]}} */
    const { perm: granted = [] } = await call("v3/auth/role/get", { role });
    const earlier = granted.find((p) => p.key === perm.key && (p.range_end ?? "") === perm.range_end);
    const before = earlier ? earlier.permType ?? "READ" : access;
    const id = JSON.stringify([before, perm]);
    if (access !== before && access !== "READWRITE" && fields.replace !== id) {
      setReplacement({ id, text: `Replace “${accessNames[before]}” by “${accessNames[access]}”` });
      return "stay";
    }
    await call("v3/auth/role/grant", { name: role, perm });
    changed();
  }
  return html`
    <${Dialog} title=${`Grant a permission to ${nameLabel(role)}`} action="Grant" submit=${submit} close=${close}>
      <label>Key <input name="key" class="name" required autofocus autocomplete="off" spellcheck=${false} /></label>
      <${Choice} label="Applies to" name="scope" options=${[["prefix", "All keys with this prefix"], ["key", "Only this key"]]} />
      <${Choice} label="Access" name="access" options=${Object.entries(accessNames)} />
      ${replacement && html`
        <${Notice}>Nothing was changed. The role has a permission for these keys already, and this grant would take a right away.
          To keep both rights, choose “${accessNames.READWRITE}”.<//>
        <label class="check" key=${replacement.id}><input type="checkbox" name="replace" value=${replacement.id} /> ${replacement.text}</label>`}
    <//>`;
}

/** Shows a field that stands for a flag of "coordd tenant add". Messages name the flag. @param {{label: string, name: string, hint: string}} props */
const Flag = ({ label, name, hint }) => html`
  <label><span>${label} <code class="muted">--${name}</code></span>
    <input name=${name} placeholder=${hint} autocomplete="off" spellcheck=${false} /></label>`;

/** The route tenant checks the fields and takes all steps. @param {FormProps} props */
export function NewTenant({ changed, close }) {
  const [added, setAdded] = useState(/** @type {{summary: string, notes?: string[]} | null} */ (null));
  /** @param {Fields} fields */
  async function submit(fields) {
    const { name, keys, bytes, leases } = fields;
    const tenant = { prefix: btoa(unescaped(fields.prefix)), keys, bytes, leases, inherit: Boolean(fields.inherit) };
    setAdded(await call("tenant", { name, password: passwordOf(fields), tenant }).finally(changed)); // a failure can leave some parts
    return "stay";
  }
  return html`
    <${Dialog} title="New tenant" action=${added ? "" : "Add"} cancel=${added ? "Close" : "Cancel"} submit=${submit} close=${close}>
      ${added ? html`
        <p role="status">${added.summary}.</p>
        ${added.notes?.map((note) => html`<${Notice}>Note: ${note}<//>`)}` : html`
        <p class="muted">A tenant is a user with a role, a prefix, a quota and isolated leases.</p>
        ${nameField()}${passwordFields(false)}
        <${Flag} label="Prefix" name="prefix" hint="/tenants/NAME/" />
        <${Flag} label="Limit of keys" name="keys" hint="such as 100000" />
        <${Flag} label="Limit of size, with history" name="bytes" hint="such as 256MiB" />
        <${Flag} label="Limit of leases" name="leases" hint="optional" />
        <label class="check"><input type="checkbox" name="inherit" />
          <span>Let the tenant read the deleted and overwritten values of its prefix <code class="muted">--inherit</code></span></label>`}
    <//>`;
}
