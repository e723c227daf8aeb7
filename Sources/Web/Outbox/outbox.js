// An outbox for web pages that use centrifuge-js with Vencejo. It keeps what the page publishes until the server has
// acknowledged it, also while the page is offline or closed, and sends it in order. See docs/web/outbox.md.

export class Outbox {
  #client;
  #storage;
  #prefix;
  #limit;
  #maxBytes;
  #onRefused;
  #waiting = new Map();
  #lastTime = 0;
  #isSending = false;
  #pause = 0;
  #timer;
  #wake = () => this.#send();

  /**
   * @param client a `Centrifuge`.
   * @param options.name tells this outbox from others of the same site. It should name the user, because whoever
   *   opens the outbox next sends its messages.
   * @param options.storage where messages are kept; `localStorage` by default.
   * @param options.limit the most messages that may wait.
   * @param options.maxBytes the server's `limits.max_size`. It closes a connection that sends more at once, so a larger
   *   message would block the outbox for ever.
   * @param options.onRefused is called with the message and the error if the server refuses a message for good.
   */
  constructor(client, options = {}) {
    const { name, storage = globalThis.localStorage, limit = 1000, maxBytes = 65536, onRefused = () => {} } = options;
    if (!name) throw new TypeError("an outbox needs a name, such as the user's");
    this.#client = client;
    this.#storage = storage;
    this.#prefix = `vencejo-outbox/${encodeURIComponent(name)}/`;
    this.#limit = limit;
    this.#maxBytes = maxBytes;
    this.#onRefused = onRefused;
    client.on("connected", this.#wake);
    this.#send();
  }

  /**
   * Stores a message, and returns a promise of its position in the room. Throws if it does not fit.
   * The promise stays open if the page is closed first; the next page with this outbox sends the message then.
   */
  publish(channel, data) {
    if (data === undefined) throw new TypeError("a message needs data");
    const keys = this.#keys();
    if (keys.length >= this.#limit) throw new RangeError(`${this.#limit} messages are waiting already`);
    // Keys sort by time, which must not go backwards when the clock is adjusted.
    const newest = parseInt(keys.at(-1)?.slice(this.#prefix.length) ?? 0);
    this.#lastTime = Math.max(Date.now(), this.#lastTime + 1, newest + 1);
    const id = Array.from(crypto.getRandomValues(new Uint32Array(4)), (part) => part.toString(36)).join("-");
    // One item for each message, so that two tabs never overwrite each other's.
    const key = `${this.#prefix}${String(this.#lastTime).padStart(15, "0")}/${id}`;
    const text = JSON.stringify({ channel, data, idempotency_key: id, tags: { outbox_id: id } });
    // The command around the message takes less than 100 bytes.
    if (new TextEncoder().encode(text).length + 100 > this.#maxBytes) throw new RangeError("the message is too large");
    this.#storage.setItem(key, text);
    const sent = new Promise((resolve, reject) => this.#waiting.set(key, { resolve, reject }));
    // A page that relies on `onRefused` need not look at the promise.
    sent.catch(() => {});
    this.#send();
    return sent;
  }

  /** The messages that the server has not acknowledged, oldest first: `{channel, data, id}`. */
  get pending() {
    return this.#keys().flatMap((key) => {
      const message = this.#read(key);
      return message ? [{ channel: message.channel, data: message.data, id: message.idempotency_key }] : [];
    });
  }

  /** Stops sending. What is waiting stays in the storage. */
  close() {
    this.#client.off("connected", this.#wake);
    clearTimeout(this.#timer);
    this.#client = { state: "closed", off() {} };
  }

  #keys() {
    const all = Array.from({ length: this.#storage.length }, (_, index) => this.#storage.key(index));
    return all.filter((key) => key?.startsWith(this.#prefix)).sort();
  }

  #read(key) {
    try {
      return JSON.parse(this.#storage.getItem(key));
    } catch {
      return null;
    }
  }

  // One message at a time: if the first failed temporarily and the second succeeded, they would be reordered.
  async #send() {
    if (this.#isSending) return;
    this.#isSending = true;
    clearTimeout(this.#timer);
    try {
      while (this.#client.state === "connected") {
        const [key] = this.#keys();
        if (!key) break;
        if (await this.#attempt(key)) continue;
        this.#pause = Math.min(5000, 2 * this.#pause || 100);
        this.#timer = setTimeout(this.#wake, this.#pause * (0.5 + Math.random() / 2));
        break;
      }
    } finally {
      this.#isSending = false;
      // Another tab has sent these.
      for (const key of this.#waiting.keys()) if (!this.#storage.getItem(key)) this.#finish(key)?.resolve({});
    }
  }

  // Returns false if the message has to be sent again.
  async #attempt(key) {
    const message = this.#read(key);
    try {
      const reply = message ? await this.#client.rpc("vencejo.publish", message) : {};
      this.#finish(key)?.resolve(reply.data);
    } catch (error) {
      // Codes below 100 are the SDK's own: a timeout, or a connection that has closed. With 108, the node's version is
      // too old for this call.
      if (error.temporary || !(error.code > 100) || error.code === 108) return false;
      this.#finish(key)?.reject(error);
      this.#onRefused({ channel: message.channel, data: message.data, id: message.idempotency_key }, error);
    }
    this.#pause = 0;
    return true;
  }

  #finish(key) {
    this.#storage.removeItem(key);
    const promise = this.#waiting.get(key);
    this.#waiting.delete(key);
    return promise;
  }
}
