// The outbox for browsers against a real node. The connection stands in for centrifuge-js, which has no package outside
// npm, and can lose a reply on purpose.
//
// Usage: node --experimental-websocket outbox.mjs OUTBOX_JS GATEWAY

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";

const [path, gateway] = process.argv.slice(2);
const { Outbox } = await import("data:text/javascript;base64," + readFileSync(path).toString("base64"));

class Connection extends EventEmitter {
  state = "disconnected";
  losesAnswers = 0;
  #replies = new Map();

  async connect() {
    this.socket = new WebSocket(`ws://${gateway}/connection/websocket`);
    this.socket.onmessage = ({ data }) => {
      for (const reply of data.trim().split("\n").map(JSON.parse)) this.#replies.get(reply.id)?.(reply);
    };
    await new Promise((resolve) => (this.socket.onopen = resolve));
    await this.ask({ connect: {} });
    this.state = "connected";
    this.emit("connected");
  }

  ask(command) {
    const id = this.#replies.size + 1;
    this.socket.send(JSON.stringify({ id, ...command }));
    return new Promise((resolve) => this.#replies.set(id, resolve));
  }

  async rpc(method, data) {
    const reply = await this.ask({ rpc: { method, data } });
    if (this.losesAnswers-- > 0) throw { code: [1, 108][this.losesAnswers % 2] };
    if (reply.error) throw reply.error;
    return reply.rpc;
  }
}

const items = new Map();
const storage = {
  get length() {
    return items.size;
  },
  key: (index) => [...items.keys()].reverse()[index],
  getItem: (key) => items.get(key) ?? null,
  setItem: (key, value) => items.set(key, value),
  removeItem: (key) => items.delete(key),
};

// A page that is closed before it has ever been online.
const offline = new Outbox(new Connection(), { name: "ann", storage, limit: 12 });
assert.throws(() => offline.publish("outbox", "é".repeat(33000)), RangeError);
for (let number = 1; number <= 11; number++) offline.publish("outbox", number);
offline.publish("small:room", "x".repeat(100));
assert.throws(() => offline.publish("outbox", 0), RangeError);
offline.close();
assert.deepEqual(new Outbox(new Connection(), { name: "bob", storage }).pending, []);

// Two tabs send the outbox concurrently, and one of them loses replies.
const refused = [];
const [one, other] = [new Connection(), new Connection()];
one.losesAnswers = 3;
const onRefused = (message, error) => refused.push([message.channel, error.code]);
const outboxes = [one, other].map((connection) => new Outbox(connection, { name: "ann", storage, onRefused }));
const last = outboxes[0].publish("outbox", 12);
await Promise.all([one.connect(), other.connect()]);
await last;

const { history } = await one.ask({ history: { channel: "outbox", limit: 100 } });
const numbers = history.publications.map((publication) => publication.data);
assert.deepEqual(numbers, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
assert.deepEqual(refused[0], ["small:room", 107]);
assert.deepEqual(outboxes[0].pending, []);
assert.equal((await outboxes[1].publish("outbox", 13)).offset, 13);
process.exit(0);
