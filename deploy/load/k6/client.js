// One connection in the Centrifugo protocol, which lasts as long as the load shape says.
import { sleep } from "k6";
import execution from "k6/execution";
import { Counter, Trend } from "k6/metrics";
import ws from "k6/ws";
import { planFor, timeoutMs } from "./load.js";

const completed = new Counter("clients_completed");
const handshake = new Trend("handshake_latency", true);

/** @type {(url: string, use: (socket: import("k6/ws").Socket) => void) => import("k6/ws").Response} */
export function openWebSocket(url, use) {
  const headers = __ENV.TOKEN ? { Authorization: `Bearer ${__ENV.TOKEN}` } : {};
  return ws.connect(`${url.replace(/^http/, "ws")}/connection/websocket`, { headers }, use);
}

/**
 * @typedef {object} Scenario
 * @property {() => string | false} awaited what has yet to arrive before the client may leave
 * @property {(push: any) => void} [onPush]
 * @property {() => void} [onTimeout]
 */

export class Client {
  plan = planFor(execution.vu.idInTest - 1);
  serverPings = 0;
  /** @type {import("k6/ws").Socket} */
  socket;
  /** @type {Scenario | undefined} */
  #scenario;
  /** @type {Map<number, (reply: any) => void>} */
  #pending = new Map();
  #lastId = 0;
  #isLeaving = false;
  #isClosed = false;

  /** @param {(client: Client, connectResult: any) => Scenario} start */
  run(start) {
    completed.add(0);
    sleep(this.plan.delaySeconds);
    const dialledAt = Date.now();
    const response = openWebSocket(this.plan.url, (socket) => {
      this.socket = socket;
      socket.on("open", () =>
        this.call("connect", {}, (result) => {
          handshake.add(Date.now() - dialledAt);
          this.#scenario = start(this, result);
        }),
      );
      socket.on("message", (frame) => frame.split("\n").forEach((line) => this.#receive(line)));
      socket.on("close", (code) => {
        // k6 deadlocks if a socket is closed from its own close handler.
        if (!this.#isClosed) console.error(`${this.plan.room}: closed with code ${code}`);
        this.#isClosed = true;
      });
      socket.setTimeout(() => this.#leave(), this.plan.stayMs);
    });
    if (response.status !== 101) console.error(`upgrade failed: ${response.status} ${response.error}`);
  }

  /** @type {(method: string, request: object, onResult: (result: any) => void) => void} */
  call(method, request, onResult) {
    this.#pending.set(++this.#lastId, (reply) => onResult(reply[method]));
    this.socket.send(JSON.stringify({ id: this.#lastId, [method]: request }));
  }

  /**
   * Acts now, and then regularly until it is time to leave.
   * @type {(milliseconds: number, action: () => void) => void}
   */
  every(milliseconds, action) {
    action();
    this.socket.setInterval(() => this.#isLeaving || action(), milliseconds);
  }

  /** @param {string} reason */
  fail(reason) {
    if (this.#close()) console.error(`${this.plan.room}: ${reason}`);
  }

  #close() {
    if (this.#isClosed) return false;
    this.#isClosed = true;
    this.socket.close(1000);
    return true;
  }

  #leave() {
    this.#isLeaving = true;
    const deadline = Date.now() + timeoutMs;
    this.socket.setInterval(() => {
      const awaited = this.#pending.size > 0 || !this.#scenario ? "a reply" : this.#scenario.awaited();
      if (!awaited) {
        if (this.#close()) completed.add(1);
      } else if (Date.now() > deadline) {
        this.#scenario?.onTimeout?.();
        this.fail(`timed out waiting for ${awaited}`);
      }
    }, 100);
  }

  /** @param {string} line */
  #receive(line) {
    if (!line || this.#isClosed) return;
    const reply = JSON.parse(line);
    if (reply.error) {
      this.fail(`error ${reply.error.code}: ${reply.error.message}`);
    } else if (reply.id) {
      this.#pending.get(reply.id)(reply);
      this.#pending.delete(reply.id);
    } else if (reply.push) {
      if (reply.push.channel === this.plan.room) this.#scenario?.onPush?.(reply.push);
    } else {
      this.serverPings++;
      this.socket.send("{}");
    }
  }
}
