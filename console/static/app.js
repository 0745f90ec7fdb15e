// The frame of all pages: navigation, login and theme.

import { render } from "./lib/preact.js";
import { useLayoutEffect, useState } from "./lib/hooks.js";
import { Activity } from "./activity.js";
import { APIError, call, events, logIn, logOut, loginName } from "./api.js";
import { Keys } from "./keys.js";
import { Leases } from "./leases.js";
import { Locks } from "./locks.js";
import { NoQuorum, Overview } from "./overview.js";
import { Services } from "./services.js";
import { nameLabel, toBytes } from "./text.js";
import { Dialog, Icon, Outdated, href, html, useLoad } from "./ui.js";
import { Users } from "./users.js";

// A page with noQuorum also works at a member that is cut off, and marks itself if it is outdated.
const pages = [
  { path: "overview", title: "Overview", icon: "overview", component: Overview, noQuorum: true },
  { path: "keys", title: "Keys", icon: "folder", component: Keys },
  { path: "locks", title: "Locks and elections", icon: "lock", component: Locks },
  { path: "leases", title: "Leases", icon: "lease", component: Leases },
  { path: "users", title: "Users and roles", icon: "user", component: Users },
  { path: "activity", title: "Activity", icon: "activity", component: Activity, noQuorum: true },
  { path: "services", title: "Jobs and shards", icon: "services", component: Services },
];

/** Returns the page and the parameters in the fragment of the address. */
function route() {
  const [path, query = ""] = toBytes(location.hash.slice(2)).split("?");
  const decode = (/** @type {string} */ text) => text.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  const params = Object.fromEntries(query.split("&").map((pair) => pair.split("=").map(decode)));
  return { page: pages.find((p) => p.path === path) ?? pages[0], params };
}

/** Switches between light and dark. A theme that equals that of the system follows the system again. */
function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const theme = (document.documentElement.dataset.theme || system) === "dark" ? "light" : "dark";
  document.documentElement.dataset.theme = theme === system ? "" : theme;
  localStorage.setItem("coordd-theme", document.documentElement.dataset.theme);
}

/** Handles the keys that work on all pages. @param {KeyboardEvent} event */
function shortcut(event) {
  const typing = event.target instanceof Element && event.target.closest("input, textarea, select");
  if (typing || event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  const page = pages[Number(event.key) - 1];
  if (page) {
    location.hash = href(page.path);
    document.querySelector("main")?.focus();
  } else if (event.key === "/") {
    event.preventDefault();
    /** @type {HTMLElement | null} */ (document.querySelector("input[type=search]"))?.focus();
  }
}

/** @param {{done: () => void, close?: () => void}} props */
function Login({ done, close }) {
  const submit = (/** @type {Record<string, string>} */ fields) => logIn(fields.name, fields.password).then(done);
  return html`
    <${Dialog} title="Log in to coordd" action="Log in" kind="login" submit=${submit} close=${close}>
      <p class="muted">${location.host}</p>
      <label>User <input name="name" autocomplete="username" autocapitalize="off" required autofocus /></label>
      <label>Password <input name="password" type="password" autocomplete="current-password" required /></label>
    <//>`;
}

function App() {
  const [{ page, params }, setRoute] = useState(route);
  const [user, setUser] = useState(loginName);
  const [login, setLogin] = useState(false);
  // The session is a linearizable read, so each answer also shows that the member runs and has a quorum.
  const pulse = useLoad(user, (signal) => call("session", {}, signal), { every: 2000, again: page });
  const { data: session, error } = pulse;
  // A certificate that names no user is refused. A login cannot replace the secret of "coordd console".
  const refused = error instanceof APIError && (error.denied || /user name not found/.test(error.message)) && !/lacks the secret/.test(error.message);
  const mayLogIn = refused || session?.byCertificate;
  useLayoutEffect(() => {
    if (refused) setLogin(true);
  }, [refused]);
  useLayoutEffect(() => {
    addEventListener("hashchange", () => (location.hash.startsWith("#secret=") ? location.reload() : setRoute(route())));
    addEventListener("keydown", shortcut);
    events.addEventListener("login", () => setLogin(true));
  }, []);
  useLayoutEffect(() => {
    document.title = `${page.title} · coordd`;
  }, [page]);
  function loggedIn() {
    setLogin(false);
    setUser(loginName());
    events.dispatchEvent(new Event("loggedin"));
  }
  function leave() {
    logOut();
    location.reload();
  }
  return html`
    <aside>
      <a class="brand" href=${href("overview")}><img src="icon.svg" alt="" />coordd</a>
      <nav aria-label="Pages">
        ${pages.map((p, i) => html`
          <a href=${href(p.path)} aria-current=${p === page && "page"} aria-keyshortcuts=${i + 1}>
            <${Icon} name=${p.icon} /><span>${p.title}</span><kbd>${i + 1}</kbd>
          </a>`)}
      </nav>
      <footer>
        ${session?.readOnly && html`<span class="badge warn">Read-only</span>`}
        ${session?.auth && session.user && html`<p><${Icon} name="user" /><span class="name">${nameLabel(session.user)}</span></p>`}
        ${mayLogIn && html`<button onClick=${() => setLogin(true)}><${Icon} name="user" />Log in</button>`}
        ${user && html`<button onClick=${leave}><${Icon} name="exit" />Log out</button>`}
        <button onClick=${switchTheme}><${Icon} name="theme" />Light or dark</button>
      </footer>
    </aside>
    <main tabindex="-1" class=${page.path}>
      ${page.component !== Overview && (!session || pulse.outdated) && html`<${NoQuorum} />`}
      ${!page.noQuorum && html`<${Outdated} of=${pulse} />`}
      <${page.component} key=${user} session=${session} outdated=${pulse.outdated} params=${params} />
    </main>
    ${login && html`<${Login} done=${loggedIn} close=${mayLogIn ? () => setLogin(false) : undefined} />`}`;
}

document.documentElement.dataset.theme = localStorage.getItem("coordd-theme") ?? "";
render(html`<${App} />`, document.body);
