// The pages of answers.py that use an unmodified centrifuge-js.
// Usage: node answers.mjs PLAN SDK
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import process from "node:process";
import { runInThisContext } from "node:vm";
import { BrowserSocket } from "../harness/browser_socket.mjs";

const [plan, sdk] = process.argv.slice(2).map((path) => readFileSync(path, "utf8"));
const { urls, events, texts } = JSON.parse(plan);
const below = (count) => Math.floor(Math.random() * count);
runInThisContext(sdk);

/** Resolves to whether the page has seen the end, or else was reloaded. */
function load(room, whole) {
  const url = urls[below(urls.length)];
  const options = { websocket: BrowserSocket, minReconnectDelay: 100, maxReconnectDelay: 500 };
  const client = new globalThis.Centrifuge(url, options);
  const answer = client.newSubscription(room, { data: { "vencejo.folded": true }, maxResubscribeDelay: 500 });
  let [text, left] = ["", 1 + below(events)];
  return new Promise((resolve, reject) => {
    answer.on("subscribed", ({ wasRecovering, recovered }) => {
      if (wasRecovering && !recovered) reject(new Error(`${room} was not recovered`));
    });
    answer.on("publication", ({ data, tags }) => {
      const before = text;
      if (!data.done) text = tags?.["vencejo.change"] === "append" ? text + data : data;
      const isRight = data.done ? text === whole : whole.startsWith(text) && (!before || text.length > before.length);
      if (!isRight) reject(new Error(`${room}: ${JSON.stringify([before.slice(-40), tags, text.slice(-40)])}`));
      else if (data.done || --left === 0) resolve(Boolean(data.done));
    });
    answer.subscribe();
    client.connect();
  }).finally(() => client.disconnect());
}

assert(Object.keys(texts).length > 0, "no answer is left for centrifuge-js");
await Promise.all(
  Object.entries(texts).map(async ([room, whole]) => {
    while (!(await load(room, whole)));
  }),
);
process.exit();
