// The events of all nodes, and the timeline of failovers.

import { cluster } from "./cluster.js";
import { card, choice, field, filters, h, name, note } from "./dom.js";
import { clock, plural, seconds } from "./format.js";
import { availability } from "./plot.js";

/** @typedef {{time: number, kind: string, node: string, texts: string[]}} Burst */

const timelineKinds = ["owner", "peer", "quorum", "drain", "node", "recovery"];
const burstLength = 5000;

/**
 * A failover repeats one event for every partition. This folds such bursts, and returns the newest first.
 * @param {(event: import("./cluster.js").NodeEvent, node: string) => boolean} isWanted
 */
function bursts(isWanted) {
  /** @type {Burst[]} */
  const all = [];
  for (const { name: node, events } of cluster.members) {
    /** @type {Map<string, Burst>} */
    const latest = new Map();
    for (const { time, kind, text } of events.filter((event) => isWanted(event, node))) {
      const shape = text.replace(/\bp\d+\b|term \d+|\d+ ms|; \S+ leads$/g, "");
      let burst = latest.get(shape);
      if (!burst || time - burst.time > burstLength) all.push((burst = { time, kind, node, texts: [] }));
      latest.set(shape, burst);
      burst.texts.push(text);
    }
  }
  return all.sort((a, b) => b.time - a.time);
}

/** One time for each failover, however many nodes took part. */
export const ownerChanges = () => bursts(({ kind }) => kind === "owner").map(({ time }) => time)
  .filter((time, index, times) => time - (times[index + 1] ?? 0) > burstLength);

/** @param {Burst} burst */
function summary({ kind, texts }) {
  if (kind !== "owner") return `${texts[0]} (and ${texts.length - 1} more)`;
  const partitions = plural(texts.length, "partition");
  if (texts[0].includes("no longer")) return `no longer owns ${partitions}`;
  if (texts.every((text) => text.includes("in term 1,"))) return `is the first owner of ${partitions}`;
  const silence = Math.max(...texts.map((text) => Number(/(\d+) ms after/.exec(text)?.[1] ?? 0)));
  return `took over ${partitions}${silence ? ` in ${seconds(silence / 1000)}` : ""}`;
}

/** @param {Burst[]} all @param {string} ifEmpty */
function list(all, ifEmpty) {
  if (!all.length) return note(ifEmpty);
  return h("ol.events", {}, all.map((burst) => h("li", {},
    h("time.muted", { title: new Date(burst.time).toISOString() }, clock(burst.time)),
    h(`span.key.${cluster.colour(burst.node)}`, {}, burst.node),
    burst.texts.length === 1 && burst.kind !== "owner"
      ? name(burst.texts[0])
      : h("details", { "data-key": `${burst.node} ${burst.time}` },
        h("summary", {}, name(summary(burst))), burst.texts.map((text) => note(name(text)))),
    h("span.muted.kind", {}, burst.kind))));
}

/** @param {number} range In milliseconds. */
export function timeline(range) {
  const isRedis = cluster.status?.mode === "redis";
  // A handover is also in the new owner's events, and every node reports the same about a peer.
  const all = bursts(({ kind, text }) => kind === "owner" ? !text.includes("no longer")
    : timelineKinds.includes(kind) || (isRedis && ["redis", "breaker"].includes(kind)))
    .slice(0, 200)
    .map((burst) => ({ ...burst, texts: burst.texts.map((text) => text.replace(/suspected after .*/, "unreachable")) }))
    .filter(({ kind, time, texts }, index, others) => kind !== "peer" ||
      !others.slice(index + 1).some((other) => other.texts[0] === texts[0] && time - other.time < burstLength));
  return card("Failovers and restarts", h("a.more", { href: "#events" }, "All events"),
    availability(range), list(all.slice(0, 6), "None recorded."));
}

/** @param {import("./api.js").Query} query */
export function events({ kind = "all", node = "all", text = "" }) {
  const kinds = cluster.members.flatMap(({ events }) => events.map((event) => event.kind)).sort();
  const found = bursts((event, at) => ["all", event.kind].includes(kind) && ["all", at].includes(node) &&
    event.text.toLowerCase().includes(text.toLowerCase()));
  return card("Events",
    filters(field("Text", "text", { value: text }), choice("Kind", "kind", [...new Set(["all", ...kinds, kind])], kind),
      choice("Node", "node", ["all", ...cluster.members.map(({ name }) => name)], node)),
    list(found.slice(0, 200), "No events match."),
    found.length > 200 && note(`The newest 200 of ${found.length}.`));
}
