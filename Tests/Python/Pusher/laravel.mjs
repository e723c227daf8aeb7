// Laravel Echo and pusher-js against three nodes, with Laravel's broadcaster and Pusher's PHP library as the backend.
// Usage: laravel.mjs PUSHER_JS ECHO_JS PHP_LIBRARY PORT,PORT,PORT PID_OF_THIRD_NODE COMMAND_THAT_DRAINS_THE_SECOND...
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { once } from "node:events"
import { createRequire } from "node:module"
import net from "node:net"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath, URL } from "node:url"
import { isDeepStrictEqual, promisify } from "node:util"

const [pusherPath, echoPath, library, portList, victim, ...drain] = process.argv.slice(2)
const require = createRequire(import.meta.url)
const Pusher = require(pusherPath).Pusher ?? require(pusherPath)
const Echo = require(echoPath).default
const ports = portList.split(",").map(Number)
const run = promisify(execFile)

async function php(method, ...values) {
  const script = fileURLToPath(new URL("backend.php", import.meta.url))
  return JSON.parse((await run("php", [script, library, ports[0], method, JSON.stringify(values)])).stdout)
}

async function eventually(read, expected) {
  const deadline = Date.now() + 40_000
  while (!isDeepStrictEqual(read(), expected) && Date.now() < deadline) await sleep(20)
  assert.deepEqual(read(), expected)
}

// A load balancer that sends the first connection to `node`, and later ones to the first node.
async function balancer(node) {
  const targets = [ports[node]]
  const server = net.createServer((client) => {
    const upstream = net.connect(targets.pop() ?? ports[0], "127.0.0.1")
    client.on("error", () => upstream.destroy()).pipe(upstream).on("error", () => client.destroy()).pipe(client)
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  return server.address().port
}

async function visit(name, node) {
  const handler = (call) => ({ customHandler: async (request, done) => done(null, await call(request)) })
  const echo = new Echo({
    broadcaster: "pusher",
    Pusher,
    key: "key1",
    cluster: "",
    wsHost: "127.0.0.1",
    wsPort: await balancer(node),
    forceTLS: false,
    enabledTransports: ["ws"],
    withoutInterceptors: true,
    userAuthentication: handler(({ socketId }) => php("authenticateUser", socketId, { id: name })),
    channelAuthorization: handler(({ socketId, channelName }) =>
      channelName.startsWith("presence-")
        ? php("authorizePresenceChannel", channelName, socketId, name, { name })
        : php("authorizeChannel", channelName, channelName === "private-denied" ? "1.1" : socketId),
    ),
  })
  const page = { echo, pusher: echo.connector.pusher, online: [], heard: [], joins: 0 }
  page.hear = (event) => page.heard.push(event.text)
  page.chat = echo
    .join("chat.1")
    .here((users) => {
      page.online = users.map((user) => user.name)
      page.joins += 1
    })
    .joining((user) => page.online.push(user.name))
    .leaving((user) => page.online.splice(page.online.indexOf(user.name), 1))
    .listen("MessageSent", page.hear)
    .listenForWhisper("typing", (_, sender) => page.heard.push(`${sender.user_id} types`))
  await eventually(() => page.joins, 1)
  return page
}

const pages = await Promise.all(["ann", "bob", "cyd"].map(visit))
const [ann, bob, cyd] = pages
const say = (text, socket, channel = "presence-chat.1") =>
  php("broadcast", [channel], "App\\Events\\MessageSent", { text, socket })

async function expectHeard(...texts) {
  await eventually(() => pages.map((page) => page.heard), texts)
  for (const page of pages) page.heard = []
}

async function expectOnline(...names) {
  for (const page of pages.slice(0, names.length)) await eventually(() => [...page.online].sort(), names)
  assert.deepEqual((await php("getPresenceUsers", "presence-chat.1")).users.map((user) => user.id), names)
}

await expectOnline("ann", "bob", "cyd")
await say("¡hola!", ann.echo.socketId())
bob.chat.whisper("typing", {})
await expectHeard(["bob types"], ["¡hola!"], ["¡hola!", "bob types"])

await php("triggerBatch", [{ channel: "cache-score", name: "goal", data: { text: "1:0" } }])
ann.echo.channel("cache-score").listen(".goal", ann.hear)
await expectHeard(["1:0"], [], [])
ann.echo.private("denied").error((error) => ann.heard.push(error.status))
await new Promise((resolve) => cyd.echo.encryptedPrivate("vault").listen("MessageSent", cyd.hear).subscribed(resolve))
await say("sealed", null, "private-encrypted-vault")
await expectHeard([401], [], ["sealed"])

process.kill(Number(victim), "SIGKILL")
await eventually(() => cyd.joins, 2)
await say("after the crash")
await run(drain[0], drain.slice(1))
await eventually(() => bob.joins, 2)
await say("after the drain")
await expectHeard(...pages.map(() => ["after the crash", "after the drain"]))
await expectOnline("ann", "bob", "cyd")

cyd.pusher.signin()
cyd.pusher.user.bind("notice", cyd.hear)
await eventually(() => cyd.pusher.user.serverToUserChannel?.subscribed, true)
await php("sendToUser", "cyd", "notice", { text: "bye" })
await expectHeard([], [], ["bye"])
// The user might be connected to the node that has crashed.
await assert.rejects(php("terminateUserConnections", "cyd"), ({ stdout, stderr }) => /to n3/.test(stdout + stderr))
await eventually(() => cyd.pusher.connection.state, "disconnected")
await expectOnline("ann", "bob")
const info = await php("getChannelInfo", "presence-chat.1", { info: "user_count,subscription_count" })
assert.deepEqual(info, { occupied: true, subscription_count: 2, user_count: 2, unreached: ["n3"] })
process.stdout.write("passed\n", () => process.exit(0))
