// A member of a stored room: it publishes, and checks that everybody's messages arrive once and in order.
import { Counter } from "k6/metrics";
import { parameter } from "./load.js";

const faults = new Counter("delivery_faults");
const padding = "x".repeat(parameter("SIZE", 128));
const intervalMs = 1000 / parameter("RATE", 10);

export class Member {
  id = crypto.randomUUID();
  isSubscribed = false;
  #client;
  #onOwnMessage;
  /** @type {{epoch: string, offset: number} | undefined} */
  #position;
  #sent = 0;
  #acknowledged = 0;
  #received = 0;

  /**
   * @param {import("./client.js").Client} client
   * @param {(data: any) => void} onOwnMessage
   */
  constructor(client, onOwnMessage = () => {}) {
    this.#client = client;
    this.#onOwnMessage = onOwnMessage;
  }

  /** @param {() => void} then */
  subscribe(then) {
    const request = { channel: this.#client.plan.room, recover: Boolean(this.#position), ...this.#position };
    this.#client.call("subscribe", request, (result) => {
      if (!result.epoch) return this.#client.fail("the room is not stored: change ROOM_PREFIX");
      if (request.recover && !result.recovered) return this.fault("the position was not recovered");
      if (!request.recover) this.#position = { epoch: result.epoch, offset: result.offset ?? 0 };
      this.isSubscribed = true;
      for (const pub of result.publications ?? []) this.onPush({ pub });
      then();
    });
  }

  /** @param {() => void} then */
  unsubscribe(then) {
    this.#client.call("unsubscribe", { channel: this.#client.plan.room }, () => {
      this.isSubscribed = false;
      then();
    });
  }

  startPublishing() {
    const start = Date.now();
    this.#client.every(intervalMs, () => {
      // k6 drops the ticks of a busy client, so each tick sends whatever has fallen due.
      const due = Math.round((Date.now() - start) / intervalMs) + 1;
      while (this.#sent < due) {
        const data = { from: this.id, number: ++this.#sent, at: Date.now(), padding };
        this.#client.call("publish", { channel: this.#client.plan.room, data }, () => this.#acknowledged++);
      }
    });
  }

  /** @param {{pub?: {offset: number, data: any}}} push */
  onPush({ pub }) {
    if (!pub) return;
    if (!this.isSubscribed) return this.fault("a message arrived without a subscription");
    const expected = ++this.#position.offset;
    if (pub.offset !== expected) return this.fault(`got offset ${pub.offset} instead of ${expected}`);
    if (pub.data.from !== this.id) return;
    const { number } = pub.data;
    if (number && number !== ++this.#received) return this.fault(`got message ${number} instead of ${this.#received}`);
    if (number && pub.data.padding !== padding) return this.fault(`message ${number} was altered`);
    this.#onOwnMessage(pub.data);
  }

  awaited() {
    return (!this.isSubscribed && "a subscription") || (this.#received < this.#sent && "messages");
  }

  onTimeout() {
    if (this.isSubscribed && this.#received < this.#acknowledged) this.fault("acknowledged messages never arrived");
  }

  /** @param {string} reason */
  fault(reason) {
    faults.add(1);
    this.#client.fail(reason);
  }
}
