// The same as follow.py, with an unmodified centrifuge-js.
// Usage: node follow.mjs URL CHANNEL OPTION SDK
import { readFileSync } from "node:fs";
import process from "node:process";
import { runInThisContext } from "node:vm";
import { BrowserSocket } from "../harness/browser_socket.mjs";

const [url, channel, option, sdk] = process.argv.slice(2);
const options = {
  filter: { tagsFilter: { op: "not", nodes: [{ key: "rest", cmp: "gte", val: "0.5" }] } },
  delta: { delta: "fossil" },
};

runInThisContext(readFileSync(sdk, "utf8"));
const client = new globalThis.Centrifuge(url, { websocket: BrowserSocket, maxReconnectDelay: 1000 });
const subscription = client.newSubscription(channel, options[option]);
subscription
  .on("subscribed", () => process.stdout.write("subscribed\n"))
  .on("publication", ({ data }) => {
    if (subscription.deltaStats().numDeltaPayloads > 0) process.stdout.write("delta\n");
    process.stdout.write(`got ${data.text}\n`);
  })
  .subscribe();
client.connect();
