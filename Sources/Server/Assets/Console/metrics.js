// Reads Prometheus's text format, and derives rates and quantiles.

/** The sum of the known values, or NaN if there are none. @param {number[]} values */
export function total(values) {
  const known = values.filter((value) => !Number.isNaN(value));
  return known.length ? known.reduce((sum, value) => sum + value) : NaN;
}

export class Scrape {
  /** @type {Map<string, {labels: string, value: number}[]>} */
  #samples = new Map();

  constructor(text = "", time = performance.now()) {
    this.time = time;
    for (const [, name, labels, value] of text.matchAll(/^(\w+)(\{.*\}|) (\S+)$/gm)) {
      if (!this.#samples.has(name)) this.#samples.set(name, []);
      this.#samples.get(name)?.push({ labels, value: Number(value) });
    }
  }

  /** @param {string[]} names */
  sum(...names) {
    return total(names.flatMap((name) => this.#samples.get(name) ?? []).map(({ value }) => value));
  }

  /** The values of a metric by its only label besides `node`. @param {string} name @param {string} label */
  by(name, label) {
    const pattern = new RegExp(`[{,]${label}="((?:[^"\\\\]|\\\\.)*)"`);
    return new Map((this.#samples.get(name) ?? []).map(({ labels, value }) =>
      [pattern.exec(labels)?.[1].replace(/\\(["\\])/g, "$1") ?? "", value]));
  }
}

/** The names of all metrics that the console reads start with one of these. */
export const prefixes = [
  "active_sessions", "backup_", "credentials_refused_total", "keys_memory_", "message_latency_seconds",
  "messages_dropped_total", "messages_replayed_total", "postgres_outbox_", "process_", "publishes_",
  "region_lag_objective_seconds", "requests_failed_total", "requests_refused_total", "send_errors_total", "slo_seconds",
  "socket_health", "webhook_receiver_",
];

/** Counters that went down were reset by a restart. @param {Scrape} scrape @param {Scrape} before */
export const rateBetween = (scrape, before) => (now = NaN, then = NaN) =>
  now >= then ? ((now - then) * 1000) / (scrape.time - before.time) : NaN;

/** What a node did between two scrapes. @param {Scrape} scrape @param {Scrape} before @param {boolean} isReady */
export function measure(scrape, before, isReady) {
  const rate = rateBetween(scrape, before);
  /** @param {string[]} names */
  const rateOf = (...names) => rate(scrape.sum(...names), before.sum(...names));
  const [buckets, earlier] = [scrape, before].map((each) => each.by("message_latency_seconds_bucket", "le"));
  const latencies = new Map([...buckets].map(([bound, count]) => [bound, rate(count, earlier.get(bound))]));
  // A publish that finds no quorum or no disk space is in both.
  const failures = Math.max(rateOf("publishes_refused_total") || 0, rateOf("requests_failed_total") || 0);
  const figures = {
    ready: Number(isReady),
    clients: scrape.sum("active_sessions"),
    publishes: rateOf("publishes_accepted_total", "publishes_best_effort_total"),
    // messages_sent_total would include pings and replies.
    deliveries: rateOf("message_latency_seconds_count", "messages_replayed_total"),
    problems: failures +
      rateOf("credentials_refused_total", "messages_dropped_total", "requests_refused_total", "send_errors_total"),
    // Older versions report 0 while they have no file descriptors.
    memory: scrape.sum("process_resident_memory_bytes") || NaN,
    cpu: rateOf("process_cpu_seconds_total"),
    p95: quantile(0.95, [latencies]),
  };
  return { figures, latencies };
}

/**
 * The same for each sample in a node's answer to `/history`.
 * @param {{ages: number[], ready: boolean[], series: Record<string, (number | null)[]>}} history
 */
export function replay({ ages, ready, series }) {
  const now = Date.now();
  /** @param {string} name */
  const bound = (name) => Number(/le="([\d.e-]+)"/.exec(name)?.[1] ?? Number.MAX_VALUE);
  const names = Object.keys(series).sort((a, b) => bound(a) - bound(b));
  const scrapes = ages.map((age, index) =>
    new Scrape(names.map((name) => `${name} ${series[name][index] ?? NaN}`).join("\n"), now - age));
  return scrapes.map((scrape, index) =>
    ({ time: scrape.time, ...measure(scrape, scrapes[index - 1] ?? new Scrape(), ready[index]) }));
}

/**
 * Interpolates within a bucket, as Prometheus does.
 * @param {number} share @param {Map<string, number>[]} histograms Cumulative counts by ascending upper bound.
 */
export function quantile(share, histograms) {
  /** @param {string} bound */
  const upTo = (bound) => total(histograms.map((buckets) => buckets.get(bound) ?? NaN));
  const rank = share * upTo("+Inf");
  if (!(rank > 0)) return NaN;
  let [lower, below] = [0, 0];
  for (const bound of histograms.find(({ size }) => size)?.keys() ?? []) {
    if (bound === "+Inf") break;
    const [upper, within] = [Number(bound), upTo(bound)];
    if (within >= rank) return lower + ((upper - lower) * (rank - below)) / (within - below);
    [lower, below] = [upper, within];
  }
  return lower;
}
