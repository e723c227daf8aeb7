// Why a user does or does not get a room's messages: their connections, their permission, and a trace on all nodes.

import { at, call, onDemand, reason, session } from "./api.js";
import { loadClients } from "./clients.js";
import { cluster } from "./cluster.js";
import { badge, card, field, formValues, h, name, note, redraw } from "./dom.js";
import { clock, plural } from "./format.js";
import { keepRunning, sleep } from "./tasks.js";

/**
 * @typedef {{time: number, node: string, step: string, problem: boolean, detail: string, room?: string,
 *   user?: string, message_id?: string}} TraceRecord
 * @typedef {{id: string, room: string, user: string, end: number, records: TraceRecord[], skipped: number,
 *   nodes: Map<string, string>}} Trace
 *   `nodes` has those that were asked, each with the reason why it is not traced.
 */

const duration = 300_000;
const pollInterval = 400;
const recordsMax = 30;

/** @type {Trace | undefined} */
let trace;
addEventListener("hashchange", () => (trace = undefined));

/** @param {string} room @param {string} user */
export function startTrace(room, user) {
  const id = `console-${Math.random().toString(36).slice(2)}`;
  trace = { id, room, user, end: Date.now() + duration, records: [], skipped: 0, nodes: new Map() };
  redraw();
}

function stopTrace() {
  if (trace) trace.end = 0;
  redraw();
}

/** Nodes also report what the user publishes, and who gets it. @param {Trace} trace @param {TraceRecord} record */
const concerns = (trace, { user, room = trace.room, step }) =>
  user === trace.user && room === trace.room && !["received", "confirmed"].includes(step);

/**
 * Each node has its own loop, so that one that hangs does not let the others' traces expire.
 * @param {Trace} trace @param {string} node @param {AbortSignal} signal
 */
async function record(trace, node, signal) {
  // Without the room, because a refused connection has none.
  const query = { id: trace.id, user: trace.user };
  for (; !signal.aborted && Date.now() < trace.end; await sleep(pollInterval)) {
    const former = trace.nodes.get(node);
    try {
      /** @type {{records: TraceRecord[], skipped: number}} */
      const { records, skipped } = await call(at(node, "trace"), query);
      const own = records.filter((each) => concerns(trace, each)).reverse();
      trace.records = [...own, ...trace.records].sort((a, b) => b.time - a.time).slice(0, recordsMax);
      trace.skipped += skipped;
      trace.nodes.set(node, "");
      if (own.length) redraw();
    } catch (error) {
      trace.nodes.set(node, reason(error));
    }
    if (trace.nodes.get(node) !== former) redraw();
  }
  call(at(node, "trace"), { ...query, stop: "true" }).catch(() => {});
}

/** @param {Trace} trace */
function steps(trace) {
  if (session.permission === "read") return [note("To trace each message, you need the permission to operate.")];
  const isRunning = Date.now() < trace.end;
  for (const { name: node } of isRunning ? cluster.members : []) {
    keepRunning([trace.id, node], (signal) => record(trace, node, signal));
  }
  const traced = [...trace.nodes].flatMap(([node, problem]) => (problem ? [] : node)).sort().join(", ");
  return [
    h("div.spread", { id: "tracing" },
      !isRunning ? badge("info", "The trace has ended") : traced ? badge("good", `Tracing on ${traced}`)
        : badge("info", "Starting"),
      isRunning && h("button", { id: "stop-trace", onclick: stopTrace }, "Stop")),
    ...[...trace.nodes].map(([node, problem]) => problem && h("p.problem", {}, `${node} is not traced: ${problem}.`)),
    cluster.status?.mode === "redis" && note("In Redis mode, only this node's clients are traced."),
    trace.skipped > 0 && note(`${plural(trace.skipped, "step")} came too fast to record.`),
    isRunning && !trace.records.length && note("Nothing has happened yet. Publish a message, or let the user connect."),
    h("ol.steps", {}, trace.records.map(step)),
  ];
}

/** @param {TraceRecord} record */
function step({ time, node, step, problem, detail, message_id: id = "" }) {
  // The id of a stored message is its epoch and its offset.
  const offset = /^[0-9a-f]+-(\d+)$/.exec(id)?.[1];
  const withheld = /^not sent: (.*)/s.exec(detail)?.[1];
  return h("li", {},
    h("p.about", {},
      withheld ? badge("warning", "not sent") : badge(problem ? "critical" : step === "sent" ? "good" : "info", step),
      offset && h("span", {}, `Offset ${offset}`), h("time", {}, clock(time)), h("span", {}, node)),
    name(withheld ?? detail));
}

const loadAccess = onDemand(async ({ room, user }) => {
  const { clients, unreached } = await loadClients({ user, limit: "100" });
  const subscribed = clients.filter(({ state }) => Object.hasOwn(state.channels, room)).length;
  const roles = clients[0]?.roles ?? [];
  /** @type {import("./permissions.js").Explanation | undefined} */
  const explanation = clients.length && !subscribed
    ? await call("explain", { action: "subscribe", room, user, roles: roles.join() }) : undefined;
  return { connected: clients.length, subscribed, explanation, unreached };
});

/** The conditions for getting a message. @param {Trace} trace */
function checks({ id, room, user }) {
  const { value, message } = loadAccess({ id, room, user }, 1500);
  if (!value) return note(message);
  const { connected, subscribed, explanation, unreached } = value;
  /** @param {boolean} holds @param {string} verdict @param {import("./dom.js").Content[]} details */
  const check = (holds, verdict, ...details) =>
    h("li", {}, h("p", {}, badge(holds ? "good" : "critical", verdict)), ...details);
  const explorer = h("a", { href: `#permissions?${new URLSearchParams({ room, client: "token" })}` },
    "Check their token");
  return h("ul.checks", {},
    connected ? check(true, `Has ${plural(connected, "connection")}`)
      : check(false, "Is not connected", note("No connection has this user. ", explorer)),
    unreached.length > 0 && check(false, `No answer from ${unreached.join(", ")}`),
    explanation && check(explanation.allowed, explanation.allowed ? "May subscribe" : "May not subscribe",
      note(h("code", {}, name(explanation.rule)), ": ", name(explanation.reason), ". ",
        !explanation.allowed && ["A token can still grant the room. ", explorer])),
    connected > 0 && (subscribed ? check(true, `Is subscribed on ${plural(subscribed, "connection")}`)
      : check(false, "Is not subscribed to this room")));
}

/** @param {string} room */
export function delivery(room) {
  const onsubmit = (/** @type {Event} */ event) => startTrace(room, formValues(event).traced);
  return card("Does a user get these messages?",
    h("form.fields", { onsubmit }, field("User", "traced", { required: true }), h("button", { id: "trace" }, "Trace")),
    ...(trace?.room === room ? [h("h3", {}, name(trace.user)), checks(trace), ...steps(trace)] : []));
}
