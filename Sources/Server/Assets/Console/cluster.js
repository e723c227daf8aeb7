// Polls every node through the one that served the page, and keeps an hour of history, which starts with their own.

import { at, call, pollInterval, reason, session } from "./api.js";
import { redraw } from "./dom.js";
import { measure, prefixes, quantile, rateBetween, replay, Scrape } from "./metrics.js";

/**
 * @typedef {{time: number, kind: string, text: string}} NodeEvent
 * @typedef {{name: string, severity: string, text: string, since: number, command: string, runbook: string}} Condition
 * @typedef {{id: number, owner?: string, term: number, replicas: string[], rooms: number, degraded: boolean,
 *   faulty: boolean, missingCopies?: number}} Partition
 * @typedef {{name: string, state: string, host: string, zone: string, admin?: string, owned: number,
 *   hasStopped?: boolean}} Listing
 * @typedef {{role: string, generation: number, revision: number, peerID?: string, peerAddress: string,
 *   silenceMilliseconds?: number, problems: string[], progress: Record<string, number>}} Region
 * @typedef {{node: string, cluster: string, mode: string, version: string, uptimeSeconds: number, ready: boolean,
 *   reason: string, health?: {healthy: boolean, reason: string}, degraded: boolean, sessions: number,
 *   publishesAccepted: number, nodes: Listing[], partitions: Partition[], events: NodeEvent[], warnings: string[],
 *   advice?: string[], conditions?: Condition[], drain?: {state: string, clients: number}, region?: Region,
 *   causes?: {severity: string, text: string, runbook?: string}[], disk?: {freeBytes: number, totalBytes: number},
 *   process?: {openFiles?: number, openFilesLimit: number, certificateSecondsLeft?: number},
 *   stalledConsumers?: {room: string, cursor: string, user: string, lag: number, since: number}[],
 *   load?: {partitions: {id: number, operations: number, hot: boolean}[]}}} Status
 * @typedef {Record<string, number>} Figures `ready` is 1 or 0, or -1 if the node does not answer.
 * @typedef {{time: number, reach: number, nodes: Map<string, Figures>, latency: Figures}} Point
 *   Lines join it to the next point if that follows within `reach`.
 */

const staleAfter = 3 * pollInterval;
const eventsMax = 1000;
const hour = 3_600_000;
/** The time between two samples of a node's own history. */
const sampleInterval = 10_000;
/** Nodes sample at different moments, so their samples are put on one grid. @param {number} time */
const slot = (time) => Math.ceil(time / sampleInterval);

/**
 * @param {number} time @param {number} reach
 * @param {{name: string, figures: Figures, latencies: Map<string, number>}[]} nodes @returns {Point}
 */
const point = (time, reach, nodes) => ({
  time,
  reach,
  nodes: new Map(nodes.map(({ name, figures }) => [name, figures])),
  latency: Object.fromEntries([50, 95, 99].map((rank) =>
    [`p${rank}`, quantile(rank / 100, nodes.map(({ latencies }) => latencies))])),
});

/** @param {Point} point */
const isPolled = ({ reach }) => reach === staleAfter;

/** Each node is polled on its own, so one that hangs does not hold up the others. */
export class Member {
  /** @type {Status | undefined} */
  status;
  /** @type {NodeEvent[]} */
  events = [];
  /** @type {Figures} */
  figures = {};
  /** @type {Map<string, number>} */
  latencies = new Map();
  /** The webhooks that have failed, and delivered nothing since. @type {string[]} */
  failingWebhooks = [];
  /** Its own samples by `slot`, read once. @type {Map<number, ReturnType<typeof replay>[0]> | undefined} */
  past;
  scrape = new Scrape();
  /** Rates take two answers in a row. */
  hasRates = false;
  error = "";
  #askedAt = 0;

  /** @param {Listing} listing */
  constructor(listing) {
    this.name = listing.name;
    this.listing = listing;
  }

  /** @param {Status} [known] */
  async poll(known) {
    if (this.listing.state === "down") return this.#fail("down");
    if (this.#askedAt) return Date.now() - this.#askedAt > staleAfter - pollInterval && this.#fail("no answer");
    this.#askedAt = Date.now();
    try {
      /** @type {Status} */
      const status = known ?? (await call(at(this.name, "status")));
      this.#measure(status, new Scrape(await call(at(this.name, "metrics"), { prefix: prefixes.join() })));
      if (!this.past) this.#recall();
      const since = this.events.at(-1)?.time ?? 0;
      // Older versions only have the events in their status.
      /** @type {{events: NodeEvent[]}} */
      const { events } = await call(at(this.name, "events"), { since: `${since}`, limit: `${eventsMax}` })
        .catch(() => status);
      const all = new Map([...this.events, ...events].map((event) => [`${event.time} ${event.text}`, event]));
      this.events = [...all.values()].sort((a, b) => a.time - b.time).slice(-eventsMax);
    } catch (error) {
      // A broken connection says nothing about this node: it leads to the one that served the page.
      if (error instanceof Error && error.cause instanceof TypeError) cluster.error = error.message;
      else this.#fail(reason(error));
    }
    this.#askedAt = 0;
    redraw();
  }

  async #recall() {
    this.past = new Map();
    // Older versions keep none.
    const samples = await call(at(this.name, "history")).then(replay, () => []);
    this.past = new Map(samples.map((sample) => [slot(sample.time), sample]));
    cluster.drawPast();
  }

  /** @param {string} error */
  #fail(error) {
    const figures = { ready: this.listing.hasStopped ? 0 : -1 };
    Object.assign(this, { error, status: undefined, hasRates: false, figures, scrape: new Scrape() });
    this.latencies.clear();
    this.failingWebhooks = [];
  }

  /** @param {Status} status @param {Scrape} scrape */
  #measure(status, scrape) {
    const before = this.scrape;
    const rate = rateBetween(scrape, before);
    /** @param {string} metric @param {string} webhook */
    const grew = (metric, webhook) =>
      rate(...[scrape, before].map((each) => each.by(`webhook_receiver_${metric}`, "webhook").get(webhook))) > 0;
    this.failingWebhooks = [...scrape.by("webhook_receiver_backlog_bytes", "webhook")]
      .flatMap(([webhook, backlog]) => (backlog > 0 && !grew("events_total", webhook) ? webhook : []))
      .filter((webhook) => this.failingWebhooks.includes(webhook) || grew("failures_total", webhook));
    const { figures, latencies } = measure(scrape, before, status.ready);
    if (status.mode === "redis") figures.publishes = rate(status.publishesAccepted, this.status?.publishesAccepted);
    Object.assign(this, { error: "", hasRates: Boolean(this.status), status, scrape, figures, latencies });
  }
}

class Cluster {
  /** The last status of the node that served the page. @type {Status | undefined} */
  status;
  /** @type {Member[]} */
  members = [];
  /** @type {Point[]} */
  history = [];
  updated = 0;
  error = "";
  #isBusy = false;

  get isStale() {
    return Boolean(this.error) || Date.now() - this.updated > staleAfter;
  }

  /** The class that gives a node the same colour everywhere. @param {string} [name] */
  colour(name) {
    return `c${this.members.findIndex((member) => member.name === name) % 6}`;
  }

  async poll() {
    if (this.#isBusy || session.isRefused) return;
    this.#isBusy = true;
    try {
      if (!session.permission || this.error) Object.assign(session, await call("whoami"));
      /** @type {Status} */
      const status = await call("status");
      Object.assign(this, { status, updated: Date.now(), error: "" });
      this.members = status.nodes
        .sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }))
        .map((listing) =>
          Object.assign(this.members.find(({ name }) => name === listing.name) ?? new Member(listing), { listing }));
      const polls = this.members.map((member) => member.poll(member.name === status.node ? status : undefined));
      await Promise.race([Promise.all(polls), new Promise((resolve) => setTimeout(resolve, pollInterval / 2))]);
      if (!this.error) this.#record();
    } catch (error) {
      this.error = reason(error);
    }
    this.#isBusy = false;
    redraw();
  }

  #record() {
    const isFirst = !this.history.some(isPolled);
    // A point without rates would break the lines where the nodes' own history ends.
    if (isFirst && this.members.some(({ error, hasRates }) => !error && !hasRates)) return;
    const time = Date.now();
    this.history = [...this.history.filter((each) => time - each.time < hour), point(time, staleAfter, this.members)];
    if (isFirst) this.drawPast();
  }

  /** Fills the hour before the first poll. */
  drawPast() {
    const polled = this.history.filter(isPolled);
    const first = slot((polled[0]?.time ?? Date.now()) - hour);
    const slots = Array.from({ length: slot(hour) }, (_, index) => first + index);
    const past = slots.map((each) =>
      point(each * sampleInterval, 1.5 * sampleInterval, this.members.flatMap(({ name, past }) => {
        // A sample that is a little late can leave a slot empty.
        const sample = past?.get(each) ?? past?.get(each - 1);
        return sample ? { name, ...sample } : [];
      })));
    const start = past.findIndex(({ nodes }) => nodes.size);
    this.history = [...(start < 0 ? [] : past.slice(start)), ...polled];
    redraw();
  }
}

export const cluster = new Cluster();
