import { createHmac } from "node:crypto";

/** The application under test: a shop that tells its customers about their orders. */
export class Shop {
  #settings;

  /** @param {{ apiUrl: string, apiKey: string, tokenSecret: string }} settings */
  constructor(settings) {
    this.#settings = settings;
  }

  /**
   * The token with which a customer's page connects. Any JWT library can sign it too.
   * @param {string} customer
   * @returns {string}
   */
  tokenFor(customer) {
    const claims = { sub: customer, roles: ["customer"], exp: Math.floor(Date.now() / 1000) + 600 };
    const content = [{ alg: "HS256", typ: "JWT" }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return `${content}.${createHmac("sha256", this.#settings.tokenSecret).update(content).digest("base64url")}`;
  }

  /**
   * Tells the customer that the order has shipped. It is safe to retry.
   * @param {string} customer
   * @param {number} order
   * @returns {Promise<void>}
   */
  async ship(customer, order) {
    const response = await fetch(`${this.#settings.apiUrl}/publish`, {
      method: "POST",
      // The second header turns every refusal into an HTTP error.
      headers: { "X-API-Key": this.#settings.apiKey, "X-Centrifugo-Error-Mode": "transport" },
      body: JSON.stringify({
        channel: `orders#${customer}`,
        data: { order, status: "shipped" },
        idempotency_key: `shipped-${order}`,
      }),
      signal: AbortSignal.timeout(10_000),
    });
    const reply = await response.text();
    if (!response.ok) throw new Error(`publishing failed with ${response.status}: ${reply}`);
  }
}
