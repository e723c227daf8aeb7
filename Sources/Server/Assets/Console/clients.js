// The clients of all nodes, slowest first.

import { disconnectButton } from "./actions.js";
import { call, onDemand } from "./api.js";
import { card, choice, field, filters, h, name, note, table } from "./dom.js";
import { age, bytes, plural, seconds } from "./format.js";
import { roomLink } from "./rooms.js";

/**
 * @typedef {{id: string, user: string, node: string, address: string, transport: string, connected_at_ms: number,
 *   lag_bytes: number, ping_ms?: number, roles?: string[], state: {channels: object}}} Client
 */

/** @param {import("./api.js").Query} query */
export async function loadClients(query) {
  /** @type {{connections?: Record<string, Client>, total?: number, unreached?: string[]}} */
  const { connections = {}, total = 0, unreached = [] } = (await call("clients", query)).result;
  return { clients: Object.entries(connections).map(([id, client]) => ({ ...client, id })), total, unreached };
}

const load = onDemand(loadClients);

/** @param {Client} client */
export const userLink = ({ user, address }) =>
  h("a", { href: `#clients?${new URLSearchParams(user ? { user } : { address })}` },
    user ? name(user) : h("i", {}, "guest"));

/** @param {Client} client */
function row(client) {
  // Every client starts with the broadcast room and its personal room, which say least about it.
  const rooms = Object.keys(client.state.channels).reverse();
  return [
    userLink(client), client.node, bytes(client.lag_bytes), seconds((client.ping_ms ?? NaN) / 1000),
    age(client.connected_at_ms), client.address, client.transport,
    [...rooms.slice(0, 2).flatMap((room, index) => [index > 0 && ", ", roomLink(room)]),
      rooms.length > 2 && ` and ${rooms.length - 2} more`],
    disconnectButton(client),
  ];
}

/** @param {import("./api.js").Query} query @param {boolean} isBrief */
function list(query, isBrief) {
  const { value, message } = load(query, isBrief ? 10_000 : 3000);
  if (!value) return note(message);
  const columns = ["User", "Node", "#Queued", "#Ping", "#Connected", "Address", "Transport", "Rooms", "#"]
    .slice(0, isBrief ? 4 : undefined);
  const isFiltered = query.user || query.room || query.address;
  const rows = value.clients.map((client) => row(client).slice(0, columns.length));
  return [
    table(columns, rows, isFiltered ? "No client matches." : "No web client is connected."),
    value.total > rows.length && note(`${rows.length} of ${plural(value.total, "client")}`),
    value.unreached.length > 0 && note(`Clients of ${value.unreached.join(", ")} are missing: no answer.`),
  ];
}

export const slowestClients = () =>
  card("Slowest clients", h("a.more", { href: "#clients" }, "All clients"), list({ sort: "lag", limit: "5" }, true));

/** @param {import("./api.js").Query} query */
export const clients = (query) => card("Clients",
  filters(field("User", "user", { value: query.user }), field("Room", "room", { value: query.room }),
    field("Address", "address", { value: query.address }),
    choice("Sort by", "sort", ["lag", "age", "rooms", "user"], query.sort)),
  list({ sort: "lag", ...query, limit: "100" }, false));
