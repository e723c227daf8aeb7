// Reads Prometheus's text format, and derives rates and quantiles.

/** The sum of the known values, or NaN if there are none. @param {number[]} values */
export function total(values) {
  const known = values.filter((value) => !Number.isNaN(value));
  return known.length ? known.reduce((sum, value) => sum + value) : NaN;
}

export class Scrape {
  time = performance.now();
  /** @type {Map<string, {labels: string, value: number}[]>} */
  #samples = new Map();

  constructor(text = "") {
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
