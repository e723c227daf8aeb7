// Line plots of the cluster's history. All share one cursor, which follows the pointer or the arrow keys.

import { cluster } from "./cluster.js";
import { h, redraw } from "./dom.js";
import { bytes, clock, count } from "./format.js";

/**
 * @typedef {import("./cluster.js").Point} Point
 * @typedef {{label: string, colour: string, value: (point: Point) => number}} Series
 * @typedef {{title: string, format: (value?: number) => string, headline: Series["value"], series: Series[],
 *   objective?: number, objectiveName?: string}} Plot
 */

/** @type {Point | undefined} */
let cursor;

/** @param {Point} [point] */
function moveCursor(point) {
  if (point === cursor) return;
  cursor = point;
  redraw();
}

addEventListener("hashchange", () => moveCursor());

/** A round number a little above `value`, in units that are powers of `base`. @param {number} value */
function ceiling(value, base = 1000) {
  const least = value * 1.05;
  const unit = base ** Math.floor(Math.log(least) / Math.log(base));
  const step = (unit * 10 ** Math.floor(Math.log10(least / unit))) / 2;
  return Math.ceil(least / step) * step;
}

/** The axis grows with the history until it covers `range`. @param {number} range */
function timeAxis(range) {
  const end = cluster.history.at(-1)?.time ?? Date.now();
  const points = cluster.history.filter(({ time }) => time >= end - range);
  const span = Math.max(30_000, end - (points[0]?.time ?? end));
  const x = (time = 0) => (100 - ((end - time) / span) * 100).toFixed(2);
  return { end, points, span, x };
}

/** One strip per node, which shows when it was ready, not ready or silent. @param {number} range */
export function availability(range) {
  const { points, x } = timeAxis(range);
  /** @param {string} name @param {number} state */
  const segments = (name, state) => points.slice(1).map(({ time, nodes }, index) =>
    nodes.get(name)?.ready === state && time - points[index].time < points[index].reach
      ? `M${x(points[index].time)} 1H${x(time)}` : "").join("");
  return h("div.strips", { "aria-hidden": "true" }, cluster.members.flatMap(({ name }) => [
    h("span.muted", {}, name),
    h("svg", { viewBox: "0 0 100 2", preserveAspectRatio: "none" }, h("path.rules", { d: "M0 1H100" }),
      ["critical", "warning", "good"].map((tone, index) => h(`path.${tone}`, { d: segments(name, index - 1) }))),
  ]));
}

/** @param {Plot} plot @param {number} range In milliseconds. @param {number[]} marks Times of owner changes. */
export function plot({ title, format, headline, series, objective = NaN, objectiveName = "objective" }, range, marks) {
  const { end, points, span, x } = timeAxis(range);
  const highest = Math.max(0, ...series.map(({ value }) => Math.max(...points.map((point) => value(point) || 0))));
  const round = highest ? ceiling(highest, format === bytes ? 1024 : 1000) : 1;
  const top = format === count ? Math.ceil(round) : round;
  const y = (value = 0) => (100 - (value / top) * 100).toFixed(1);
  const shown = cursor && points.includes(cursor) ? cursor : points.at(-1);

  /** Leaves a gap where nothing was measured. @param {Series} series */
  function line({ colour, value }) {
    const steps = points.map((point, index) => {
      const before = points[index - 1];
      const isJoined = before && point.time - before.time < before.reach && !Number.isNaN(value(before));
      const position = `${x(point.time)} ${y(value(point))}`;
      return Number.isNaN(value(point)) ? "" : isJoined ? `L${position}` : `M${position}h0`;
    });
    return h(`path.series.${colour}`, { d: steps.join("") });
  }

  /** @param {PointerEvent & {currentTarget: Element}} event */
  function onpointermove({ currentTarget, clientX }) {
    const { right, width } = currentTarget.getBoundingClientRect();
    moveCursor(points.find(({ time }) => time >= end - ((right - clientX) / width) * span));
  }

  /** @param {KeyboardEvent} event */
  function onkeydown({ key }) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[key];
    if (step && shown) moveCursor(points[Math.max(0, points.indexOf(shown) + step)]);
  }

  const leave = () => moveCursor();
  const value = format(shown && headline(shown));
  return h("section.card.plot", {},
    h("div.spread", {}, h("h2", {}, title), h("strong", {}, value)),
    h("div.axis", {}, h("span", {}, format(top)),
      objective > 0 && h("span", {}, `${objectiveName} ${format(objective)}`)),
    h("svg", {
      viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", tabindex: 0, "aria-label": `${title}: ${value}`,
      onpointermove, onkeydown, onpointerleave: leave, onblur: leave,
    },
      h("path.rules", { d: "M0 0H100M0 50H100M0 100H100" }),
      h("path.marks", { d: marks.filter((t) => t > end - span && t <= end).map((t) => `M${x(t)} 0V100`).join("") }),
      objective <= top && h("path.marks.critical", { d: `M0 ${y(objective)}H100` }),
      series.map(line),
      cursor && cursor === shown && h("path", { d: `M${x(cursor.time)} 0V100` })),
    h("div.axis", {}, h("span", {}, clock(end - span)), h("span", {}, clock(shown?.time ?? end))),
    h("div.legend", {}, series.map(({ label, colour, value }) =>
      h(`span.key.${colour}`, {}, `${label} `, h("b", {}, format(shown && value(shown)))))));
}
