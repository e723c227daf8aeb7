// One room: what kind it is, its messages, and who reads them.

import { call, onDemand, session } from "./api.js";
import { loadClients, userLink } from "./clients.js";
import { cluster } from "./cluster.js";
import { delivery, startTrace } from "./delivery.js";
import { card, field, filters, formValues, h, name, note, redraw, table } from "./dom.js";
import { bytes, plural } from "./format.js";
import { messages } from "./messages.js";

/**
 * @typedef {{prefix: string, class: string, keyed: boolean, editable: boolean}} Namespace
 * @typedef {{cursor: string, user: string, offset: number, lag: number, attempts: number}} Consumer
 */

const day = 86_400_000;
/** Part of the query for consumers, so that counting it up loads them again. */
let turn = 0;
addEventListener("hashchange", () => (turn += 1));

function reload() {
  turn += 1;
  redraw();
}

/** The last answer stays, so that the page keeps its messages while the node does not answer. */
let known = { room: "", namespace: /** @type {Namespace | undefined} */ (undefined) };
const loadNamespace = onDemand(async (query) => /** @type {Namespace} */ (await call("namespace", query)));
const loadSubscribers = onDemand(loadClients);
/** Each read is audited, so they are loaded only on request. */
const loadConsumers = onDemand(async ({ room, cursor, user }) =>
  /** @type {{consumers: Consumer[], total: number}} */ (await call("room/consumers", { room, cursor, user }, "")));

/** @param {Namespace} namespace @param {number} [subscribers] */
function facts({ prefix, class: deliveryClass, keyed, editable }, subscribers) {
  /** @param {string} term @param {import("./dom.js").Content} value */
  const fact = (term, value) => h("div", {}, h("dt", {}, term), h("dd", {}, value));
  return h("dl.facts", {},
    fact("Namespace", prefix ? h("code", {}, name(prefix)) : "default"),
    fact("Class", [deliveryClass.replace("_", " "), keyed && ", keyed", editable && ", editable"]),
    fact("Subscribers", subscribers?.toLocaleString("en") ?? "–"));
}

/** @param {string} room @param {ReturnType<typeof loadSubscribers>} answer */
function subscribers(room, { value, message }) {
  const rows = value?.clients.map((client) => [
    userLink(client), client.node, bytes(client.lag_bytes),
    client.user && h("button", {
      id: `trace-${client.id}`, "aria-label": `Trace ${client.user}`, onclick: () => startTrace(room, client.user),
    }, "Trace"),
  ]);
  const empty = cluster.status?.mode === "redis" ? "Nobody is subscribed." : "No web client is subscribed.";
  return card("Subscribers", h("a.more", { href: `#clients?${new URLSearchParams({ room })}` }, "All subscribers"),
    rows ? table(["User", "Node", "#Queued", "#"], rows, empty) : note(message),
    value && value.total > value.clients.length && note(`${value.clients.length} of ${plural(value.total, "client")}`),
    Boolean(value?.unreached.length) && note(`Clients of ${value?.unreached.join(", ")} are missing: no answer.`));
}

/** @param {string} room @param {string} cursor @param {string} user */
function consumers(room, cursor, user) {
  const { value, message } = loadConsumers({ room, cursor, user, turn: `${turn}` }, day);
  const rows = value?.consumers.map(({ cursor, user, offset, lag, attempts }) =>
    [name(cursor), user ? name(user) : "–", `${offset}`, lag.toLocaleString("en"), `${attempts}`]);
  const rest = value ? value.total - value.consumers.length : 0;
  const isFiltered = Boolean(cursor || user);
  if (!isFiltered && rows?.length === 0) return false;
  return card("Consumers", h("button.more", { id: "reload", onclick: reload }, "Reload"),
    (isFiltered || rest > 0) && filters(h("input", { type: "hidden", name: "name", value: room }),
      field("Cursor", "cursor", { value: cursor }), field("User", "user", { value: user })),
    !rows ? note(message)
      : table(["Cursor", "User", "#Acknowledged", "#Lag", "#Failures"], rows, "The room has no such cursor."),
    rest > 0 && note(`And ${plural(rest, "more consumer")} with the same lag or less.`));
}

/** @param {Event} event */
function open(event) {
  location.hash = `room?${new URLSearchParams(formValues(event))}`;
}

/** @param {import("./api.js").Query} query */
export function room({ name: room = "", before = "", cursor = "", user = "" }) {
  if (!room) {
    return card("Open a room",
      h("form.fields", { onsubmit: open }, field("Name", "name", { required: true }), h("button.primary", {}, "Open")));
  }
  const title = h("h1", {}, name(room));
  const { value, message } = loadNamespace({ room }, 10_000);
  if (value || known.room !== room) known = { room, namespace: value };
  const { namespace } = known;
  if (!namespace) return [h("div.spread", {}, title), note(message)];
  const clients = loadSubscribers({ room, sort: "lag", limit: "8" }, 1500);
  const hasCursors = namespace.class !== "best_effort" && cluster.status?.mode !== "redis";
  return [
    h("div.spread", {}, title, facts(namespace, clients.value?.total)),
    h("div.grid.room", {},
      messages(room, namespace, before),
      h("div.stack", {}, subscribers(room, clients), delivery(room),
        hasCursors && session.rights.includes("read_messages") && consumers(room, cursor, user))),
  ];
}
