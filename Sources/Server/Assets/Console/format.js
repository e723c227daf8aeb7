// Numbers and times as text. An unknown value is NaN, and shows as a dash rather than as zero.

const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (value = NaN) => (Number.isNaN(value) ? "–" : compact.format(Math.round(value * 10) / 10));

/** @param {[number, string][]} units Ascending. */
const scaled = (units) => (value = NaN) => {
  const [size, unit] = units.filter(([size]) => value >= size).pop() ?? units[0];
  const amount = value / size;
  return Number.isNaN(value) ? "–" : `${amount < 10 ? Number(amount.toPrecision(2)) : Math.round(amount)}\u00a0${unit}`;
};

export const bytes = scaled(["B", "KiB", "MiB", "GiB", "TiB"].map((unit, power) => [1024 ** power, unit]));
export const seconds = scaled([[0.001, "ms"], [1, "s"], [60, "min"], [3600, "h"], [86400, "d"]]);

/** @param {number} time Milliseconds since 1970. */
export const age = (time) => seconds(Math.max(1, Math.round((Date.now() - time) / 1000)));

/** Local time, with the date unless it is today. @param {number} time */
export function clock(time) {
  const date = new Date(time);
  const day = date.toDateString() === new Date().toDateString() ? "" : date.toDateString().slice(4, 11);
  return day + date.toTimeString().slice(0, 8);
}

/** @param {number} amount @param {string} noun */
export const plural = (amount, noun) => `${amount.toLocaleString("en")} ${noun}${amount === 1 ? "" : "s"}`;
