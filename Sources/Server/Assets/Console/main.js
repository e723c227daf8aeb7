// The frame around the views: navigation, signing in, the theme, and how fresh the data is.

import { pollInterval, session } from "./api.js";
import { clients } from "./clients.js";
import { cluster } from "./cluster.js";
import { badge, byId, field, formValues, h, name, note, show } from "./dom.js";
import { events } from "./events.js";
import { age, clock } from "./format.js";
import { overview, verdict } from "./overview.js";
import { partitions } from "./partitions.js";
import { permissions } from "./permissions.js";
import { room } from "./room.js";
import { rooms } from "./rooms.js";
import { runbook } from "./runbook.js";
import { stopUnwanted } from "./tasks.js";

const views = new Map(Object.entries({ overview, partitions, rooms, clients, events, permissions }));
/**
 * The views, and those without a tab.
 * @type {Map<string, (query: import("./api.js").Query) => import("./dom.js").Content>}
 */
const pages = new Map(Object.entries({ ...Object.fromEntries(views), room, runbook }));
const themes = ["auto", "light", "dark"];
const theme = () => localStorage.getItem("theme") ?? themes[0];

function nextTheme() {
  localStorage.setItem("theme", themes[(themes.indexOf(theme()) + 1) % themes.length]);
  draw();
}

/** Reloading also forgets everything that the last user could see. */
function useSecret(secret = "") {
  sessionStorage.setItem("secret", secret);
  location.reload();
}

const signIn = () => h("form.card.sign-in", { onsubmit: (event) => useSecret(formValues(event).secret) },
  h("h1", {}, "Sign in"),
  note("Enter admin.password, admin.read_password or an operator's token. Only this tab remembers it."),
  field("Password or token", "secret",
    { type: "password", autocomplete: "current-password", required: true, autofocus: true }),
  session.secret && h("p.problem", { role: "alert" }, "That password or token is wrong, or no longer valid."),
  h("button.primary", {}, "Sign in"));

/** Links to the consoles of the other nodes. */
const alternatives = () => cluster.members.flatMap(({ name, error, listing: { admin } }) =>
  admin && !error && name !== cluster.status?.node
    ? [" ", h("a", { href: `//${admin}/${location.hash}` }, `Open ${name}`)] : []);

/** @param {string} view */
function banner(view) {
  const { status, error, updated } = cluster;
  if (!status) return error && `No data yet: ${error}. Retrying.`;
  if (cluster.isStale) {
    const text = ` This is the state at ${clock(updated)}. ${status.node}: ${error || "no answer"}. Retrying.`;
    return [h("b", {}, "Stale data."), text, ...alternatives()];
  }
  const silent = cluster.members.filter(({ error }) => error).map(({ name }) => name).join(", ");
  return view !== "overview" && silent && `No answer from ${silent}.`;
}

function draw() {
  const [path, ...search] = location.hash.slice(1).split("?");
  const view = pages.has(path) ? path : "overview";
  const query = Object.fromEntries(new URLSearchParams(search.join("?")));
  const status = session.isRefused ? undefined : cluster.status;
  document.documentElement.dataset.theme = theme();
  const { tone, word } = verdict();
  document.title = status ? `${(view === "room" && query.name) || word} · ${status.cluster}` : "Vencejo";
  if (document.hidden && byId("tabs").hasChildNodes()) return;

  const tab = view === "room" ? "rooms" : view;
  show("tabs", status && [...views.keys()].map((key, index) =>
    h("a", { href: `#${key}`, "aria-current": key === tab && "page", "aria-keyshortcuts": index + 1 },
      key === "overview" && h(`span.badge.${tone}`, { role: "img", title: word }),
      key[0].toUpperCase() + key.slice(1))));
  show("tools",
    h("span", {}, status &&
      (cluster.isStale ? badge("critical", `${age(cluster.updated)} old`) : `live via ${status.node}`)),
    h("span", {}, status && session.permission === "read" && "read-only"),
    h("button", { id: "theme", onclick: nextTheme }, `Theme: ${theme()}`),
    status && session.secret && h("button", { id: "sign-out", onclick: () => useSecret() }, "Sign out"));
  show("banner", !session.isRefused && banner(view));
  show("view", session.isRefused ? signIn() : status ? pages.get(view)?.(query) : note("Connecting…"));
  stopUnwanted();
  show("footer", status && [
    h("span", {}, name(status.cluster), ` · ${status.mode} mode`, session.user ? [" · ", name(session.user)] : [],
      " · ", h("a", { href: "#runbook" }, "Runbooks")),
    h("span", {}, "Keys: 1–6 views · / filter · ← → in a plot"),
  ]);
  byId("view").classList.toggle("stale", Boolean(status) && cluster.isStale);
}

let isDrawPending = false;
addEventListener("redraw", () => {
  if (isDrawPending) return;
  isDrawPending = true;
  setTimeout(() => {
    isDrawPending = false;
    draw();
  }, 16);
});

addEventListener("hashchange", ({ oldURL, newURL }) => {
  // The choice of a time range stays next to its plots.
  if (newURL.includes("?minutes=") && /^[^#]*(#overview.*)?$/.test(oldURL)) return draw();
  show("view");
  draw();
  byId("view").focus();
  scrollTo(0, 0);
});

addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (document.querySelector("dialog[open], input:focus, select:focus")) return;
  const view = [...views.keys()][Number(event.key) - 1];
  if (view) location.hash = view;
  if (event.key !== "/") return;
  event.preventDefault();
  byId("view").querySelector("input")?.focus();
});

function refresh() {
  cluster.poll();
  // A request may hang, and then nothing else would mark the data as stale.
  if (cluster.isStale) draw();
}

document.addEventListener("visibilitychange", draw);
setInterval(refresh, pollInterval);
refresh();
