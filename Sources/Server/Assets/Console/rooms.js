// The largest and busiest rooms.

import { at, call, onDemand, reason } from "./api.js";
import { cluster } from "./cluster.js";
import { card, choice, field, filters, h, name, note, table } from "./dom.js";
import { bytes, count, plural } from "./format.js";

/**
 * @typedef {{name: string, node: string, partition?: number, messages: number, bytes: number, rate: number,
 *   subscribers: number}} Room
 */

/** How many rooms there were at the last count. */
let roomCount = 0;

/** Each node lists the rooms that it owns. */
const load = onDemand(async (query) => {
  const owners = cluster.members.filter(({ error, listing }) => !error || listing.owned || cluster.status?.degraded);
  /** @type {{rooms: Room[], total: number, error?: string}[]} */
  const parts = await Promise.all(owners.map(({ name, error }) =>
    (error ? Promise.reject(error) : call(at(name, "rooms"), query))
      .catch((error) => ({ rooms: [], total: 0, error: `Rooms of ${name} may be missing: ${reason(error)}.` }))));
  const key = query.sort === "rate" || query.sort === "subscribers" ? query.sort : "bytes";
  const total = parts.reduce((sum, { total }) => sum + total, 0);
  if (!query.match) roomCount = total;
  return {
    rooms: parts.flatMap(({ rooms }) => rooms).sort((a, b) => b[key] - a[key]).slice(0, Number(query.limit)),
    total,
    problems: parts.flatMap(({ error }) => error ?? []),
  };
});

/** @param {string} room */
export const roomLink = (room) => h("a", { href: `#room?name=${encodeURIComponent(room)}` }, name(room));

/** In Redis mode, the messages are in Redis. */
const hasSizes = () => cluster.status?.mode !== "redis";

/** @param {import("./api.js").Query} query @param {boolean} isBrief */
function list(query, isBrief) {
  // Nodes reuse a brief ranking, but visit every room for a long one.
  const maxAge = isBrief ? 10_000 : Math.min(Math.max(4000, roomCount), 300_000);
  const { value, message } = load(query, maxAge);
  if (!value) return note(message);
  const width = !hasSizes() ? 3 : isBrief ? 4 : 7;
  const empty = query.match ? "No room matches." : "No room has messages or subscribers yet.";
  const columns = ["Room", "#Subscribers", "#Publishes/s", "#Size", "#Messages", "#Partition", "Owner"];
  const rows = value.rooms.map((room) => [
    roomLink(room.name), count(room.subscribers), count(room.rate), bytes(room.bytes), count(room.messages),
    `p${room.partition}`, h(`span.key.${cluster.colour(room.node)}`, {}, room.node),
  ].slice(0, width));
  return [
    table(columns.slice(0, width), rows, value.problems.length ? "" : empty),
    value.total > rows.length && note(`${rows.length} of ${plural(value.total, "room")}`),
    ...value.problems.map((text) => note(text)),
  ];
}

export const largestRooms = () => card(hasSizes() ? "Largest rooms" : "Rooms with most subscribers",
  h("a.more", { href: "#rooms" }, "All rooms"), list({ sort: hasSizes() ? "size" : "subscribers", limit: "5" }, true));

/** @param {import("./api.js").Query} query */
export function rooms({ match, sort }) {
  const orders = ["size", "subscribers", "rate"].slice(hasSizes() ? 0 : 1);
  return card("Rooms", h("a.more", { href: "#room" }, "Open by name"),
    filters(field("Name", "match", { value: match, placeholder: "chat:*" }), choice("Sort by", "sort", orders, sort)),
    list({ sort: sort ?? orders[0], limit: "100", ...(match && { match }) }, false));
}
