// Follows a room: its newest stored messages, and then each one that arrives.

import { call, reason } from "./api.js";
import { redraw } from "./dom.js";
import { sleep } from "./tasks.js";

/**
 * @typedef {{offset?: number, time?: number, data?: unknown, b64data?: string, tags?: Record<string, string>,
 *   info?: {user?: string}, key?: string, removed?: boolean,
 *   change?: {kind: string, message: number, new_tags?: boolean}}} Publication
 * @typedef {Omit<Publication, "data"> & {text: string, hole?: string}} Message
 *   `text` is the payload, and `hole` says what is missing before the message.
 */

const messagesMax = 100;
const charactersMax = 2_000_000;
const pollInterval = 300;
const retryInterval = 3000;

/** Keeps the digits of numbers that JavaScript would round, if the browser can. @type {import("./api.js").Reviver} */
const keepDigits = (_, value, { source } = {}) =>
  typeof value === "number" && source && source !== `${value}` ? Reflect.get(JSON, "rawJSON")(source) : value;

/** @param {Publication} publication @returns {Message} */
const message = ({ data = null, ...rest }) => ({ ...rest, text: rest.b64data ?? JSON.stringify(data) });

/** The newest stored messages, or those `before` an offset, newest first. @param {import("./api.js").Query} query */
export async function readHistory({ room, before }) {
  /** @type {{publications?: Publication[], offset?: number}} */
  const page = (await call("room/history", { room, ...(before && { before }) }, "", keepDigits)).result;
  return { messages: (page.publications ?? []).map(message), last: page.offset ?? 0 };
}

export class Feed {
  /** Newest first. @type {Message[]} */
  messages = [];
  isLive = false;
  problem = "";
  /** What is missing after the newest message. */
  #hole = "";

  /** @param {string} room */
  constructor(room) {
    this.room = room;
  }

  /** @param {boolean} isStored @param {AbortSignal} signal */
  async follow(isStored, signal) {
    while (!signal.aborted) {
      [this.isLive, this.#hole] = [false, this.messages.length && !isStored ? "Messages may be missing here." : ""];
      try {
        await this.#watch(isStored, signal);
      } catch (error) {
        if (signal.aborted) return;
        // A read that got no answer has changed nothing, although it is a POST.
        [this.isLive, this.problem] = [false, error instanceof Error && error.cause ? "no answer" : reason(error)];
        redraw();
        await sleep(retryInterval);
      }
    }
  }

  /** @param {boolean} isStored @param {AbortSignal} signal */
  async #watch(isStored, signal) {
    const { room } = this;
    const query = { room, watch: (await call("room/watch", { room }, "")).watch };
    /** The last offset that the history has covered. */
    let known = 0;
    try {
      for (; !signal.aborted; await sleep(this.isLive ? pollInterval : pollInterval / 3)) {
        /** @type {{subscribed: boolean, missed: number, publications: Publication[]}} */
        const { subscribed, missed, publications } = await call("room/poll", query, "", keepDigits);
        if (!subscribed || (this.isLive && !missed && !publications.length)) continue;
        // Read only once the watch has subscribed, so that no message falls between the two.
        const history = isStored && !this.isLive ? await readHistory({ room }) : undefined;
        if (signal.aborted) break;
        if (history) [this.messages, known] = [history.messages, history.last];
        else if (missed) this.#hole = "Some messages came too fast to show.";
        this.#add(publications.filter(({ offset = Infinity }) => offset > known));
        [this.isLive, this.problem] = [true, ""];
        redraw();
      }
    } finally {
      // Otherwise the watch would end a few seconds later.
      call("room/poll", { ...query, stop: "true" }, "").catch(() => {});
    }
  }

  /** @param {Publication[]} publications Oldest first. */
  #add(publications) {
    if (!publications.length) return;
    const added = publications.map(message);
    [added[0].hole, this.#hole] = [this.#hole, ""];
    let characters = 0;
    this.messages = [...added.reverse(), ...this.messages].slice(0, messagesMax)
      .filter(({ text }, index) => (characters += text.length) <= charactersMax || index === 0);
  }
}
