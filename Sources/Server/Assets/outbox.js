// An outbox for web pages that use centrifuge-js with Vencejo. It keeps what the page publishes until the server has
// acknowledged it, also while the page is offline or closed, and sends it in order. See docs/web/clients.md.

/**
 * @typedef {object} Client The part of a `Centrifuge` that the outbox uses.
 * @property {string} state
 * @property {(method: string, data: any) => Promise<{data?: any}>} rpc
 * @property {(event: "connected", listener: () => void) => unknown} on
 * @property {(event: "connected", listener: () => void) => unknown} off
 * @property {(channel: string) => {state: string} | null} [getSubscription]
 */

/**
 * @typedef {{channel: string, data: unknown, id: string}} Message
 * @typedef {{offset: number, epoch: string}} Position
 * @typedef {Partial<Position> & {duplicate?: boolean}} Receipt Best-effort rooms have no positions.
 * @typedef {{code: number, message: string, temporary?: boolean}} Failure Code 0 comes from the outbox itself.
 * @typedef {{receipt: Receipt} | {error: Failure}} Outcome
 * @typedef {Pick<Storage, "length" | "key" | "getItem" | "setItem" | "removeItem">} Store
 */

/**
 * @typedef {object} Options
 * @property {string} name Tells this outbox from others of the same site. It should name the user, because whoever
 *   opens the outbox next sends its messages.
 * @property {Store} [storage] Where messages are kept; `localStorage` by default.
 * @property {number} [limit] The most messages that may wait.
 * @property {number} [maxBufferBytes] The most bytes that may wait.
 * @property {"throw" | "drop-oldest"} [overflow] What `publish` does at either limit.
 * @property {number} [maxBytes] The server's `limits.max_size`. It closes a connection that sends a larger command,
 *   so a larger message would block the outbox for ever.
 * @property {number} [subscribeTimeout] For how many milliseconds a message from an earlier page or another tab waits
 *   for this page to start the subscription that permits it.
 * @property {() => number} [bufferedAmount] The socket's unsent bytes. Sending pauses above `maxBytes`.
 * @property {(message: Message, error: Failure) => void} [onRefused] Called for a message that is given up.
 */

const PERMISSION_DENIED = 103;
const NOT_AVAILABLE = 108;
const POLL_MS = 100;
const OUTCOME_LIFETIME_MS = 24 * 60 * 60 * 1000;
const DROPPED = { code: 0, message: "dropped without an acknowledgement, because the outbox is full" };
const VANISHED = { code: 0, message: "removed from the storage without a known outcome" };

/** @param {string} text */
const byteLength = (text) => new TextEncoder().encode(text).length;

/** @param {Message} message */
const command = ({ channel, data, id }) => ({ channel, data, idempotency_key: id, tags: { outbox_id: id } });

/** The items of a storage that share a prefix. Each message is an item, so tabs never overwrite each other's. */
class Items {
  #storage;

  /**
   * @param {Store} storage
   * @param {string} prefix
   */
  constructor(storage, prefix) {
    this.#storage = storage;
    this.prefix = prefix;
  }

  /** Keys start with a time, so they are returned oldest first. */
  keys() {
    const all = Array.from({ length: this.#storage.length }, (_, index) => this.#storage.key(index));
    return all.flatMap((key) => (key?.startsWith(this.prefix) ? [key.slice(this.prefix.length)] : [])).sort();
  }

  /** @param {string} key */
  text(key) {
    return this.#storage.getItem(this.prefix + key) ?? "";
  }

  /** @param {string} key */
  json(key) {
    try {
      return JSON.parse(this.text(key));
    } catch {
      return null;
    }
  }

  /**
   * @param {string} key
   * @param {string} text
   */
  set(key, text) {
    this.#storage.setItem(this.prefix + key, text);
    if (!this.text(key)) throw new RangeError("the storage is full");
  }

  /** @param {string} key */
  remove(key) {
    this.#storage.removeItem(this.prefix + key);
  }
}

export class Outbox {
  #client;
  #options;
  #messages;
  /** What became of messages, for the tabs that published them. */
  #outcomes;
  /** @type {Map<string, {resolve: (receipt: Receipt) => void, reject: (error: Failure) => void}>} */
  #promises = new Map();
  /** @type {Map<string, number>} Rooms that denied a publish, and until when to wait for their subscription. */
  #denied = new Map();
  /** @type {Map<string, number>} */
  #sizes = new Map();
  /** @type {string | undefined} */
  #inFlight;
  /** @type {number | undefined} */
  #roundTrip;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #lastTime = 0;
  #backoff = 0;
  #isSending = false;
  #isClosed = false;
  #wake = () => void this.#send();
  #onStorage = () => this.#collectOutcomes();

  /**
   * @param {Client} client
   * @param {Options} options
   */
  constructor(client, options) {
    if (!options?.name) throw new TypeError("an outbox needs a name, such as the user's");
    const {
      storage = globalThis.localStorage,
      limit = 1000,
      maxBufferBytes = 16 << 20,
      overflow = "throw",
      maxBytes = 65536,
      subscribeTimeout = 5000,
      // centrifuge-js has no public accessor for its WebSocket.
      bufferedAmount = () => /** @type {any} */ (client)._transport?._transport?.bufferedAmount ?? 0,
      onRefused = () => {},
    } = options;
    if (!["throw", "drop-oldest"].includes(overflow)) throw new TypeError('overflow must be "throw" or "drop-oldest"');
    this.#client = client;
    this.#options = { limit, maxBufferBytes, overflow, maxBytes, subscribeTimeout, bufferedAmount, onRefused };
    this.#messages = new Items(storage, `vencejo-outbox/${encodeURIComponent(options.name)}/`);
    this.#outcomes = new Items(storage, `vencejo-outcome/${encodeURIComponent(options.name)}/`);
    for (const key of this.#outcomes.keys()) {
      if (!(this.#outcomes.json(key)?.time > Date.now() - OUTCOME_LIFETIME_MS)) this.#outcomes.remove(key);
    }
    client.on("connected", this.#wake);
    globalThis.addEventListener?.("storage", this.#onStorage);
    this.#wake();
  }

  /**
   * Stores a message, and returns a promise of its position in the room. Throws if it does not fit.
   * The promise stays open if the page is closed first; the next page with this outbox sends the message then.
   *
   * @param {string} channel
   * @param {unknown} data
   * @returns {Promise<Receipt>}
   */
  publish(channel, data) {
    if (typeof channel !== "string" || data === undefined) throw new TypeError("a message needs a channel and data");
    const id = Array.from(crypto.getRandomValues(new Uint32Array(4)), (part) => part.toString(36)).join("-");
    const text = JSON.stringify(command({ channel, data, id }));
    const size = byteLength(text);
    // The envelope around the message takes less than 100 bytes.
    if (size + 100 > this.#options.maxBytes) throw new RangeError("the message is too large");
    const keys = this.#messages.keys();
    const surplus = this.#surplus(keys, size);
    // Time must not go backwards when the clock is adjusted.
    this.#lastTime = Math.max(Date.now(), this.#lastTime + 1, (parseInt(keys.at(-1) ?? "") || 0) + 1);
    const key = `${String(this.#lastTime).padStart(15, "0")}/${id}`;
    this.#messages.set(key, text);
    /** @type {Promise<Receipt>} */
    const sent = new Promise((resolve, reject) => this.#promises.set(key, { resolve, reject }));
    // A page that relies on `onRefused` need not look at the promise.
    sent.catch(() => {});
    for (const old of surplus) this.#finish(old, { error: DROPPED });
    this.#wake();
    return sent;
  }

  /** The messages that the server has not acknowledged, oldest first. */
  get pending() {
    return this.#messages.keys().flatMap((key) => this.#read(key) ?? []);
  }

  /** Their size, as `maxBufferBytes` counts it. */
  get pendingBytes() {
    return this.#measure(this.#messages.keys());
  }

  /**
   * Acknowledges a room's messages up to a position. It is not stored: if it fails, the server delivers them again.
   *
   * @param {string} channel
   * @param {Position} position
   */
  async ack(channel, { offset, epoch }) {
    await this.#client.rpc("vencejo.ack", { channel, offset, epoch });
  }

  /**
   * Reports that the message at a position could not be processed, so that it is redelivered or becomes a dead letter.
   *
   * @param {string} channel
   * @param {Position} position
   * @param {string} [reason]
   */
  async nack(channel, { offset, epoch }, reason) {
    await this.#client.rpc("vencejo.nack", { channel, offset, epoch, reason });
  }

  /** Measures one round trip to the node, in milliseconds. */
  async ping() {
    // The SDK would hold the call until it has connected, which is not part of a round trip.
    if (this.#client.state !== "connected") throw new Error("the client is not connected");
    const start = performance.now();
    await this.#client.rpc("vencejo.ping", {});
    const sample = performance.now() - start;
    this.#roundTrip = 0.875 * (this.#roundTrip ?? sample) + 0.125 * sample;
    return sample;
  }

  /** The results of `ping`, smoothed as in TCP (RFC 6298). Undefined before the first one. */
  get roundTrip() {
    return this.#roundTrip;
  }

  /** Stops sending. What is waiting stays in the storage. */
  close() {
    this.#isClosed = true;
    this.#client.off("connected", this.#wake);
    globalThis.removeEventListener?.("storage", this.#onStorage);
    clearTimeout(this.#timer);
  }

  /**
   * @param {string} key
   * @returns {Message | undefined}
   */
  #read(key) {
    const { channel, data, idempotency_key: id } = this.#messages.json(key) ?? {};
    return typeof channel === "string" ? { channel, data, id } : undefined;
  }

  /** @param {string[]} keys */
  #measure(keys) {
    this.#sizes = new Map(keys.map((key) => [key, this.#sizes.get(key) ?? byteLength(this.#messages.text(key))]));
    return [...this.#sizes.values()].reduce((sum, size) => sum + size, 0);
  }

  /**
   * Returns the keys to drop so that a new message fits, or throws.
   *
   * @param {string[]} keys
   * @param {number} size
   */
  #surplus(keys, size) {
    const { limit, maxBufferBytes, overflow } = this.#options;
    const droppable = overflow === "drop-oldest" ? keys.filter((key) => key !== this.#inFlight) : [];
    let bytes = this.#measure(keys) + size;
    let count = 0;
    while (keys.length - count >= limit || bytes > maxBufferBytes) {
      const key = droppable[count++];
      if (!key) throw new RangeError(`the outbox is full: it holds ${limit} messages or ${maxBufferBytes} bytes`);
      bytes -= this.#sizes.get(key) ?? 0;
    }
    return droppable.slice(0, count);
  }

  get #isOnline() {
    return !this.#isClosed && this.#client.state === "connected";
  }

  // One message at a time: if the first failed temporarily and the second succeeded, they would be reordered.
  async #send() {
    if (this.#isSending) return;
    this.#isSending = true;
    clearTimeout(this.#timer);
    try {
      let pause = 0;
      while (!pause && this.#isOnline && this.#messages.keys().length > 0) pause = await this.#takeTurn();
      if (pause && this.#isOnline) this.#timer = setTimeout(this.#wake, pause);
    } finally {
      this.#isSending = false;
      this.#collectOutcomes();
    }
  }

  /** Tabs take turns where the browser grants locks, because best-effort rooms would not drop their duplicates. */
  async #takeTurn() {
    const send = () => this.#sendNext();
    return globalThis.navigator?.locks?.request(this.#messages.prefix, send).catch(send) ?? send();
  }

  /** Returns the milliseconds to wait before the next attempt. */
  async #sendNext() {
    if (!this.#isOnline || this.#options.bufferedAmount() > this.#options.maxBytes) return POLL_MS;
    const held = new Set();
    for (const key of this.#messages.keys()) {
      const message = this.#read(key);
      if (!message) this.#messages.remove(key);
      else if (held.has(message.channel) || this.#awaitsSubscription(message.channel)) held.add(message.channel);
      else return this.#attempt(key, message);
    }
    return POLL_MS;
  }

  /** @param {string} channel */
  #subscription(channel) {
    return this.#client.getSubscription?.(channel)?.state;
  }

  /**
   * The permission to publish may come with the token of the room's subscription.
   *
   * @param {string} channel
   */
  #awaitsSubscription(channel) {
    const state = this.#subscription(channel);
    if (state === "subscribing") return channel.startsWith("$") || this.#denied.has(channel);
    return state !== "subscribed" && performance.now() < (this.#denied.get(channel) ?? 0);
  }

  /**
   * @param {string} key
   * @param {Message} message
   */
  async #attempt(key, message) {
    const wasSubscribed = this.#subscription(message.channel) === "subscribed";
    this.#inFlight = key;
    try {
      const reply = await this.#client.rpc("vencejo.publish", command(message));
      this.#denied.delete(message.channel);
      this.#finish(key, { receipt: reply.data ?? {} });
    } catch (thrown) {
      const error = /** @type {Failure} */ (thrown);
      // Codes below 100 are the SDK's own: a timeout, or a connection that has closed. With 108, the node's version is
      // too old for this call, unless a publish hook has asked for something that no node supports.
      const isOldNode = error.code === NOT_AVAILABLE && !error.message?.startsWith("not supported");
      if (error.temporary || !(error.code > 100) || isOldNode) {
        this.#backoff = Math.min(5000, 2 * this.#backoff || 100);
        return this.#backoff * (0.5 + Math.random() / 2);
      }
      if (error.code === PERMISSION_DENIED && this.#holdForSubscription(key, message, wasSubscribed)) return POLL_MS;
      this.#finish(key, { error });
    } finally {
      this.#inFlight = undefined;
    }
    this.#backoff = 0;
    return 0;
  }

  /**
   * Returns whether a denied message is kept, because a subscription may still permit it.
   *
   * @param {string} key
   * @param {Message} message
   * @param {boolean} wasSubscribed when the message was sent.
   */
  #holdForSubscription(key, { channel }, wasSubscribed) {
    const state = this.#subscription(channel);
    if (state === "subscribed") return !wasSubscribed;
    if (state !== "subscribing" && (this.#promises.has(key) || this.#denied.has(channel))) return false;
    this.#denied.set(channel, performance.now() + this.#options.subscribeTimeout);
    return true;
  }

  /**
   * @param {string} key
   * @param {Outcome} outcome
   */
  #finish(key, outcome) {
    const message = this.#read(key);
    // The outcome must be there when another tab sees the message go, but a full storage has no space until then.
    const isUnreported = message && !this.#promises.has(key) && !this.#report(key, outcome);
    this.#messages.remove(key);
    if (isUnreported) this.#report(key, outcome);
    const earlier = this.#outcomes.json(key);
    this.#settle(key, earlier?.receipt ? earlier : outcome);
    // An exception in the callback must not stop the outbox.
    if (message && "error" in outcome) queueMicrotask(() => this.#options.onRefused(message, outcome.error));
  }

  /**
   * Returns false if the storage is full.
   *
   * @param {string} key
   * @param {Outcome} outcome
   */
  #report(key, outcome) {
    for (const old of this.#outcomes.keys().slice(0, -this.#options.limit)) this.#outcomes.remove(old);
    try {
      this.#outcomes.set(key, JSON.stringify({ ...outcome, time: Date.now() }));
      return true;
    } catch {
      return false;
    }
  }

  /** Settles the promises of messages that another tab has taken out of the storage. */
  #collectOutcomes() {
    for (const key of this.#promises.keys()) {
      if (key === this.#inFlight || this.#messages.text(key)) continue;
      const settle = () => this.#settle(key, this.#outcomes.json(key) ?? { error: VANISHED });
      if (this.#outcomes.text(key)) settle();
      else setTimeout(settle, POLL_MS);
    }
  }

  /**
   * @param {string} key
   * @param {Outcome} outcome
   */
  #settle(key, outcome) {
    const promise = this.#promises.get(key);
    if (!promise) return;
    this.#promises.delete(key);
    this.#outcomes.remove(key);
    if ("error" in outcome) promise.reject(outcome.error);
    else promise.resolve(outcome.receipt);
  }
}
