// One room: its messages and its consumers. Each read is audited, so they are loaded only on request.

import { publishButton } from "./actions.js";
import { call, onDemand, session } from "./api.js";
import { card, field, filters, h, name, note, redraw, table } from "./dom.js";
import { clock, plural } from "./format.js";

/**
 * @typedef {{offset: number, time?: number, data: unknown, b64data?: string, tags?: object,
 *   info?: {user?: string}}} Message
 * @typedef {{cursor: string, user: string, offset: number, lag: number, attempts: number}} Consumer
 */

const day = 86_400_000;
/** Part of each query, so that counting it up loads the data again. */
let turn = 0;
addEventListener("hashchange", () => (turn += 1));

function reload() {
  turn += 1;
  redraw();
}

/** Keeps the digits of numbers that JavaScript would round, if the browser can. @type {import("./api.js").Reviver} */
const keepDigits = (_, value, { source } = {}) =>
  typeof value === "number" && source && source !== `${value}` ? Reflect.get(JSON, "rawJSON")(source) : value;

const loadMessages = onDemand(async ({ room, before }) => {
  /** @type {{publications?: Message[]}} */
  const page = (await call("room/history", { room, ...(before && { before }) }, "", keepDigits)).result;
  return page.publications ?? [];
});

const loadConsumers = onDemand(async ({ room, cursor, user }) =>
  /** @type {{consumers: Consumer[], total: number}} */ (await call("room/consumers", { room, cursor, user }, "")));

/** @param {string} room @param {string} before */
function messages(room, before) {
  const { value, message } = loadMessages({ room, before, turn: `${turn}` }, day);
  if (!value) return note(message);
  const oldest = value.at(-1)?.offset ?? 0;
  /** @param {string} label @param {import("./api.js").Query} query */
  const link = (label, query) => h("a", { href: `#room?${new URLSearchParams({ name: room, ...query })}` }, label);
  return [
    value.length ? h("ol.messages", {}, value.map(({ offset, time, data, b64data, tags, info }) => h("li", {},
      note(`Offset ${offset}`, time ? ` · ${clock(time)}` : "", info?.user ? [" · from ", name(info.user)] : [],
        tags ? [" · ", name(JSON.stringify(tags))] : [], b64data && " · binary, in base64"),
      h("pre", {}, name(b64data ?? JSON.stringify(data ?? null)))))) : note("No messages are stored."),
    h("div.fields", {}, before && link("Newest", {}), oldest > 1 && link("Older", { before: `${oldest}` })),
  ];
}

/** @param {string} room @param {string} cursor @param {string} user */
function consumers(room, cursor, user) {
  const { value, message } = loadConsumers({ room, cursor, user, turn: `${turn}` }, day);
  const rows = value?.consumers.map(({ cursor, user, offset, lag, attempts }) =>
    [name(cursor), user ? name(user) : "–", `${offset}`, lag.toLocaleString("en"), `${attempts}`]);
  const rest = value ? value.total - value.consumers.length : 0;
  return [
    filters(h("input", { type: "hidden", name: "name", value: room }), field("Cursor", "cursor", { value: cursor }),
      field("User", "user", { value: user })),
    !rows ? note(message) : table(["Cursor", "User", "#Acknowledged", "#Lag", "#Failed attempts"], rows,
      cursor || user ? "The room has no such cursor." : "The room has no named cursors."),
    rest > 0 && note(`And ${plural(rest, "more consumer")} with the same lag or less.`),
  ];
}

/** @param {import("./api.js").Query} query */
export function room({ name: room = "", before = "", cursor = "", user = "" }) {
  const mayRead = session.rights.includes("read_messages");
  return [
    card("Room", filters(field("Name", "name", { value: room, required: true })),
      room && h("div.fields", {}, mayRead && h("button", { id: "reload", onclick: reload }, "Reload"),
        publishButton(room, reload), h("a", { href: `#clients?room=${encodeURIComponent(room)}` }, "Its clients")),
      ["read_messages", "publish_messages"].map((right, index) => !session.rights.includes(right) &&
        note(index ? "To publish" : "To see messages and consumers", ", you need a grant in ",
          h("code", {}, `admin.${right}`), "."))),
    room && mayRead && card("Consumers", consumers(room, cursor, user)),
    room && mayRead && card("Messages", messages(room, before)),
  ];
}
