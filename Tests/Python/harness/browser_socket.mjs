/** A browser fires `close` after a refused connection, and the SDK waits for that. Node 20 fires only `error`. */
export class BrowserSocket extends globalThis.WebSocket {
  constructor(...options) {
    super(...options);
    const refused = () => this.dispatchEvent(new globalThis.Event("close"));
    this.addEventListener("error", refused, { once: true });
    this.addEventListener("open", () => this.removeEventListener("error", refused));
  }
}
