// A room's messages, each shown as what it is: a new message, a change to an earlier one, or a row of a table.

import { publishButton } from "./actions.js";
import { onDemand, session } from "./api.js";
import { badge, h, name, note, redraw } from "./dom.js";
import { Feed, readHistory } from "./feed.js";
import { clock, plural } from "./format.js";
import { keepRunning } from "./tasks.js";

/** @typedef {import("./feed.js").Message} Message */

/** For each kind of change: what it does to its message, and what that message is afterwards. */
const changes = new Map(Object.entries({
  edit: ["edits", "edited"], append: ["appends to", "appended to"], remove: ["removes", "removed"],
}));
const charactersShown = 20_000;

let feed = new Feed("");
let isPaused = false;
/** Tells the feeds of two visits to one room apart. */
let visit = 0;
addEventListener("hashchange", () => ([feed, isPaused, visit] = [new Feed(""), false, visit + 1]));

/** Each read is audited, so a page of older messages is not refreshed. */
const loadOlder = onDemand(readHistory);

/** @param {Message} message */
const isRemoval = ({ removed, change }) => removed || change?.kind === "remove";

/** What a publication does, unless it is simply a new message. @param {Message} message */
function effect({ offset, key, removed, change }) {
  if (key !== undefined) return h("b.effect", {}, removed ? "removes row " : "sets row ", h("code", {}, name(key)));
  if (!change || !changes.has(change.kind)) return false;
  // An erased message has become its own removal.
  return h("b.effect", {}, change.message === offset ? "erased"
    : `${changes.get(change.kind)?.[0]} message ${change.message}${change.new_tags ? " and replaces its tags" : ""}`);
}

/** @param {Message} message @param {Message} [later] The latest publication that has changed its message or row. */
function entry(message, later) {
  const { offset, time, info, tags = {}, b64data, text, hole } = message;
  const fate = later && (later.change ? changes.get(later.change.kind)?.[1] : later.removed ? "removed" : "replaced");
  const rest = text.length - charactersShown;
  return h(`li.${later && later.change?.kind !== "append" ? "outdated" : ""}`, {},
    h("p.about", {},
      Boolean(offset) && h("span", {}, `Offset ${offset}`),
      time ? h("time", { title: new Date(time).toISOString() }, clock(time)) : "",
      info?.user && h("span", {}, "from ", name(info.user)),
      effect(message),
      fate && h("i", {}, `${fate} at offset ${later?.offset}`),
      b64data && h("span", {}, "binary, in base64"),
      Object.entries(tags).map(([key, value]) => h("span.tag", { title: "Tag" }, name(key), ": ", name(value)))),
    !isRemoval(message) && h("pre", {}, name(text.slice(0, charactersShown))),
    rest > 0 && note(`And ${plural(rest, "more character")}.`),
    hole && h("p.hole", {}, badge("warning", hole)));
}

/** @param {Message[]} messages Newest first. */
function list(messages) {
  /** By a message's offset or a row's key. @type {Map<number | string | undefined, Message>} */
  const latest = new Map();
  return h("ol.messages", {}, messages.map((message) => {
    const { key, offset, change } = message;
    const changed = key ?? (change && changes.has(change.kind) ? change.message : undefined);
    const item = entry(message, latest.get(key ?? offset));
    if (changed !== undefined && !latest.has(changed)) latest.set(changed, message);
    return item;
  }));
}

/** @param {string} room @param {Message[]} messages @param {boolean} isOlder */
function pager(room, messages, isOlder) {
  const oldest = messages.at(-1)?.offset ?? 0;
  /** @param {string} label @param {import("./api.js").Query} query */
  const link = (label, query) => h("a", { href: `#room?${new URLSearchParams({ name: room, ...query })}` }, label);
  return h("div.fields", {}, isOlder && link("Newest", {}), oldest > 1 && link("Older", { before: `${oldest}` }));
}

/** @param {string} room @param {string} before */
function older(room, before) {
  const { value, message } = loadOlder({ room, before }, 86_400_000);
  if (!value) return [note(message)];
  const { messages } = value;
  return [messages.length ? list(messages) : note("No older messages are stored."), pager(room, messages, true)];
}

/** @param {string} room @param {boolean} isStored */
function live(room, isStored) {
  if (feed.room !== room) feed = new Feed(room);
  if (!isPaused) keepRunning(["feed", room, visit, isStored], (signal) => feed.follow(isStored, signal));
  const { messages, isLive, problem } = feed;
  const empty = isStored ? "No messages are stored. New ones appear here as they arrive."
    : "This room stores no messages. They appear here as they arrive.";
  return [
    h("p.problem", { role: "alert" }, !isPaused && problem && ["Not live: ", name(problem), ". Retrying."]),
    messages.length ? list(messages) : isLive && note(empty),
    pager(room, messages, false),
  ];
}

function togglePause() {
  isPaused = !isPaused;
  redraw();
}

const liveState = () => [
  h("span", { id: "feed" },
    isPaused ? badge("info", "paused") : feed.isLive ? badge("good", "live") : badge("info", "connecting")),
  h("button", { id: "pause", onclick: togglePause }, isPaused ? "Resume" : "Pause"),
];

/** Says how to get a right that the operator lacks. @param {string} right @param {string} purpose */
function missing(right, purpose) {
  if (session.rights.includes(right)) return false;
  const isOpen = session.permission === "own" && !session.secret && !session.user;
  return isOpen
    ? note(`To ${purpose}, set `, h("code", {}, `admin.${right} = ["no_password"]`), " and restart the node.")
    : note(`To ${purpose}, you need a grant in `, h("code", {}, `admin.${right}`), ".");
}

/** @param {string} room @param {import("./room.js").Namespace} namespace @param {string} before */
export function messages(room, namespace, before) {
  const unreadable = missing("read_messages", "see messages and consumers");
  const content = unreadable ? [unreadable]
    : before ? older(room, before) : live(room, namespace.class !== "best_effort");
  return h("section.card", {},
    h("div.spread", {}, h("h2", {}, "Messages"),
      h("div.buttons", {}, !unreadable && !before && liveState(), publishButton(room, namespace.keyed))),
    ...content, missing("publish_messages", "publish"));
}
