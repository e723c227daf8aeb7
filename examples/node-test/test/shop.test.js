import assert from "node:assert/strict";
import { on, once } from "node:events";
import { test } from "node:test";

import { Shop } from "../shop.js";
import { startVencejo } from "./vencejo.js";

/**
 * Starts a node, and a shop that uses it.
 * @param {import("node:test").TestContext} t
 */
async function setUp(t) {
  const vencejo = await startVencejo(t);
  const shop = new Shop({ apiUrl: vencejo.api, apiKey: vencejo.api_key, tokenSecret: vencejo.token_secret });

  /**
   * Connects as a customer's page would, and asks to join a room.
   * @param {string} customer
   * @param {string} room
   */
  async function openPage(customer, room) {
    const signal = AbortSignal.timeout(10_000);
    const socket = new WebSocket(vencejo.plain_websocket, [`token.${shop.tokenFor(customer)}`]);
    const messages = on(socket, "message", { signal });
    await once(socket, "open", { signal });
    socket.send(JSON.stringify({ type: "join", room }));
    return { receive: async () => JSON.parse((await messages.next()).value[0].data) };
  }

  return { shop, openPage };
}

test("a customer hears that her order has shipped", async (t) => {
  const { shop, openPage } = await setUp(t);
  const page = await openPage("ann", "orders#ann");
  assert.equal((await page.receive()).type, "joined");

  await shop.ship("ann", 7);

  assert.deepEqual(await page.receive(), { order: 7, status: "shipped" });
});

test("a retry does not notify her twice", async (t) => {
  const { shop, openPage } = await setUp(t);
  const page = await openPage("ann", "orders#ann");
  assert.equal((await page.receive()).type, "joined");

  for (const order of [7, 7, 8]) await shop.ship("ann", order);

  assert.deepEqual([(await page.receive()).order, (await page.receive()).order], [7, 8]);
});

test("another customer cannot follow her orders", async (t) => {
  const { openPage } = await setUp(t);
  const page = await openPage("bob", "orders#ann");

  assert.equal((await page.receive()).code, 103); // permission denied
});
