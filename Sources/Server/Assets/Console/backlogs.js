// The overview's cards about what fills up or waits: Redis keys, named consumers and PostgreSQL outboxes.

import { cluster } from "./cluster.js";
import { badge, card, h, name, table } from "./dom.js";
import { age, bytes, count, seconds } from "./format.js";
import { total } from "./metrics.js";
import { roomLink } from "./rooms.js";

/** @param {number} share Of the limit at which writes fail. */
function usage(share) {
  const text = `${Math.floor(share * 100)}\u00a0%`;
  return Number.isNaN(share) ? "–" : share > 0.8 ? badge(share >= 1 ? "critical" : "warning", text) : text;
}

export function keys() {
  const rows = cluster.members.filter(({ scrape }) => scrape.sum("keys_memory_bytes") >= 0).map(({ name, scrape }) => [
    h(`b.key.${cluster.colour(name)}`, {}, name), bytes(scrape.sum("keys_memory_bytes")),
    bytes(scrape.sum("keys_memory_limit_bytes") || NaN), usage(scrape.sum("keys_memory_usage_ratio")),
  ]);
  return rows.length > 0 && card("Redis keys", table(["Node", "#Size", "#maxmemory", "#Full"], rows, ""));
}

export function stalledConsumers() {
  const worst = cluster.members.flatMap(({ status }) => status?.stalledConsumers ?? []).sort((a, b) => b.lag - a.lag);
  const rows = worst.slice(0, 10).map(({ room, cursor, user, lag, since }) => [
    roomLink(room), name(user ? `${cursor} of ${user}` : cursor), count(lag), age(since),
  ]);
  return rows.length > 0 && card("Stalled consumers", table(["Room", "Consumer", "#Behind", "#Idle for"], rows, ""));
}

export function outboxes() {
  /** @param {string} metric @param {string} outbox */
  const values = (metric, outbox) =>
    cluster.members.map(({ scrape }) => scrape.by(`postgres_outbox_${metric}`, "outbox").get(outbox) ?? NaN);
  const names = cluster.members.flatMap(({ scrape }) => [...scrape.by("postgres_outbox_reading", "outbox").keys()]);
  const rows = [...new Set(names)].sort().map((outbox) => {
    const lag = Math.max(...values("lag_seconds", outbox).map((value) => value || 0));
    return [
      name(outbox), cluster.members[values("reading", outbox).indexOf(1)]?.name ?? badge("warning", "none"),
      lag > 5 ? badge("warning", seconds(lag)) : seconds(lag),
      count(total(values("rows_total", outbox))), count(total(values("failed_rows_total", outbox))),
    ];
  });
  return rows.length > 0 &&
    card("PostgreSQL outboxes", table(["Outbox", "Reader", "#Delay", "#Published", "#Failed rows"], rows, ""));
}
