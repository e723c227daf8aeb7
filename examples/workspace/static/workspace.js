const me = { team: "acme", user: "ann", role: "staff", ...Object.fromEntries(new URLSearchParams(location.search)) }
const myId = `${me.team}/${me.user}`, prefix = `chat:${me.team}:`, query = `?${new URLSearchParams(me)}`
const $ = (selector, parent = document) => parent.querySelector(selector)

// Helpers

/** Copies a template, and fills it with texts by selector. Users' text never becomes markup. */
function build(template, texts) {
  const node = $(template).content.firstElementChild.cloneNode(true)
  for (const [selector, text] of Object.entries(texts)) $(selector, node).textContent = text
  return node
}

function buildPerson(template, { name = "?" } = {}, texts = {}) {
  const node = build(template, { ".name": name, ".avatar": name[0], ...texts })
  node.style.setProperty("--hue", [...name].reduce((hue, letter) => ((hue + letter.charCodeAt()) * 137) % 360, 0))
  return node
}

const tell = (text) => ($("#state").textContent = text)

/** An event handler that reports its failure. */
const action = (work) => (event) => {
  event.preventDefault()
  work(event).then(() => client.state === "connected" && tell(""), (error) => tell(`Failed: ${error.message}`))
}

async function post(path, body) {
  const headers = { "Content-Type": "application/json" }
  const response = await fetch(path + query, { method: "POST", headers, body: JSON.stringify(body) })
  if (!response.ok) throw new Error(response.statusText.toLowerCase())
  return response.json()
}

// The connection

let clientId
const client = new Centrifuge("ws://localhost:8000/connection/websocket", {
  async getToken() {
    const response = await fetch("/token" + query)
    if ([400, 403].includes(response.status)) throw new Centrifuge.UnauthorizedError() // The SDK stops trying.
    return (await response.json()).token
  },
})
client.on("connecting", () => tell("Connecting…"))
client.on("connected", (context) => ((clientId = context.client), tell("")))
client.on("disconnected", () => tell("You have no access to this team"))

// The sidebar: one subscription and one call, however many rooms there are

const rooms = new Map() // by channel: { epoch, offset, marker, unread, capped, num_users }
const links = new Map() // by channel: its element
let early = null // the events that arrive while the counts are on their way
let isStale = false

async function count() {
  if (early) return void (isStale = true)
  early = []
  do {
    isStale = false
    try {
      const rows = []
      let cursor
      do {
        const { data } = await client.rpc("vencejo.unread", { prefix, cursor })
        rows.push(...data.channels)
        cursor = data.cursor
      } while (cursor)
      rooms.clear()
      for (const row of rows) rooms.set(row.channel, row)
    } catch {
      isStale = client.state === "connected" // Otherwise the next `subscribed` counts.
      await new Promise((resolve) => setTimeout(resolve, 1000))
    }
  } while (isStale)
  const events = early
  early = null
  events.forEach(apply)
  showRooms()
  if (!room) start()
}

function apply(event) {
  const { data, offset, tags } = event, channel = tags["vencejo.channel"], row = rooms.get(channel)
  if (tags["vencejo.event"] === "missed") return count()
  if (early) return early.push(event)
  if (tags["vencejo.event"] === "read") return rooms.set(channel, data) // on this device or another
  if (!offset) return // not stored, so not counted
  if (row?.epoch !== tags["vencejo.epoch"]) return count() // a new room
  if (offset <= row.offset) return // counted already
  row.offset = offset
  const change = tags["vencejo.change"]
  if (!change) row.unread++
  else if (change === "remove" && Number(tags["vencejo.message"]) > row.marker) count()
}

function showRoom(channel) {
  const name = channel.slice(prefix.length), { unread, capped, num_users } = rooms.get(channel) ?? {}
  if (!links.has(channel)) {
    const link = Object.assign(build("#room-row", { ".name": name }), { href: `#${encodeURIComponent(name)}` })
    const next = [...links.keys()].filter((other) => other > channel).sort()[0]
    $("#rooms").insertBefore(link, links.get(next) ?? null)
    links.set(channel, link)
  }
  const link = links.get(channel), isOpen = channel === room?.channel
  link.ariaCurrent = isOpen ? "page" : null
  $(".unread", link).textContent = unread ? `${unread}${capped ? "+" : ""}` : ""
  $(".online", link).textContent = (isOpen ? members.size : num_users) || ""
}

const showRooms = () => new Set([...rooms.keys(), ...links.keys()]).forEach(showRoom)

const all = client.newSubscription(prefix + "*", { data: { "vencejo.prefix": true } })
all.on("subscribed", count)
all.on("publication", (event) => {
  apply(event)
  if (rooms.has(event.tags["vencejo.channel"])) showRoom(event.tags["vencejo.channel"])
})
// A prefix carries no joins and leaves, so the other rooms' numbers of members need a call.
setInterval(() => document.hidden || count(), 15_000)

// A room exists once it has a message.
$("#create").onsubmit = action(async ({ target: form }) => {
  const name = form.room.value
  if (!rooms.has(prefix + name)) await post(`/rooms/${name}/messages`, { text: `Created #${name}`, audience: "all" })
  location.hash = name
  form.reset()
})

// The open room

const messages = new Map() // by the message's first offset: { data, info, isNote, node }
const members = new Map() // by user
const marks = new Map() // by channel: the offset that is about to be marked as read
const composer = $("#composer")
let room, seen, editing

function openRoom() {
  const name = decodeURIComponent(location.hash.slice(1)) || "general"
  client.removeSubscription(room)
  // A folded subscription starts with each retained message as it is now.
  const opened = (room = client.newSubscription(prefix + name, { data: { "vencejo.folded": true }, joinLeave: true }))
  room.on("subscribed", async ({ recovered }) => {
    if (recovered) markRead()
    else clearMessages()
    const { clients } = await opened.presence().catch(() => ({}))
    if (room !== opened || !clients) return
    members.clear()
    for (const info of Object.values(clients)) members.set(info.user, info)
    showMembers()
  })
  room.on("unsubscribed", ({ code, reason }) => code && tell(`Not in the room: ${reason}`))
  room.on("publication", receive)
  // With `leave_delay`, these are about users and not connections, and a reload causes neither.
  room.on("join", ({ info }) => (members.set(info.user, info), showMembers()))
  room.on("leave", ({ info }) => (members.delete(info.user), showMembers()))
  room.subscribe()

  $("#title").textContent = name
  if (editing) composer.reset()
  clearMessages()
  members.clear()
  showMembers()
  showRooms()
}

function clearMessages() {
  messages.clear()
  $("#messages").replaceChildren()
  seen = 0
}

function receive({ offset, data, info, tags = {} }) {
  const change = tags["vencejo.change"], id = Number(tags["vencejo.message"] ?? offset), old = messages.get(id)
  if (!change || change === "folded") showMessage(id, { data, info, isNote: tags.audience === "staff" }, change)
  else if (change === "edit" && old) showMessage(id, { ...old, data }, change)
  else if (change === "remove") old?.node.remove(), messages.delete(id)
  seen = Math.max(seen, offset)
  markRead()
}

function showMessage(id, { data, info, isNote }, isEdited) {
  const text = typeof data?.text === "string" ? data.text : "" // Clients may publish, so the data can be any JSON.
  const time = Number.isFinite(data?.time) ? new Date(data.time * 1000) : null
  const node = buildPerson("#message-row", info?.connInfo, {
    ".text": text,
    time: time?.toLocaleTimeString([], { timeStyle: "short" }),
    ".edited": isEdited ? "edited" : "",
    ".label": isNote ? "Staff only" : "",
  })
  const target = { channel: room.channel, offset: id }
  $(".remove", node).onclick = action(() => client.rpc("vencejo.message_remove", target))
  $(".edit", node).onclick = () => {
    editing = { ...target, data }
    composer.classList.add("editing")
    composer.text.value = text
    composer.text.focus()
  }
  if (info?.user !== myId) $(".actions", node).remove() // Vencejo would refuse.

  const next = Math.min(...[...messages.keys()].filter((other) => other > id))
  messages.get(id)?.node.remove()
  $("#messages").insertBefore(node, messages.get(next)?.node ?? null)
  messages.set(id, { data, info, isNote, node })
}

/** Moves the read marker, with one call for a burst of messages. */
function markRead() {
  if (document.hidden || !seen) return
  const { channel } = room, isPlanned = marks.has(channel)
  marks.set(channel, seen)
  if (isPlanned) return
  setTimeout(() => {
    const offset = marks.get(channel)
    marks.delete(channel)
    client.rpc("vencejo.mark_read", { channel, offset }).catch(({ temporary }) => temporary && markRead())
  }, 250)
}

composer.onreset = () => ((editing = null), composer.classList.remove("editing"))
composer.onsubmit = action(async () => {
  const text = composer.text.value, sentIn = room
  composer.send.disabled = true
  try {
    if (editing) {
      await client.rpc("vencejo.message_edit", { ...editing, data: { ...editing.data, text } })
    } else {
      const body = { text, audience: composer.note.checked ? "staff" : "all", client: clientId }
      const message = await post(`/rooms/${encodeURIComponent(room.channel.slice(prefix.length))}/messages`, body)
      if (room === sentIn && !messages.has(message.offset)) receive(message)
    }
    composer.reset()
  } finally {
    composer.send.disabled = false
  }
})

function showMembers() {
  const nodes = [...members.keys()].sort().map((user) => {
    const { connInfo } = members.get(user), node = buildPerson("#member-row", connInfo, { ".role": connInfo.role })
    $(".remove", node).onclick = action(async () => {
      if (confirm(`Remove ${connInfo.name} from ${me.team}?`)) await post("/removals", { name: connInfo.name })
    })
    if (me.role !== "staff" || user === myId) $(".actions", node).remove()
    return node
  })
  $("#members").replaceChildren(...nodes)
  showRoom(room.channel)
}

// My tasks: the rows of the team's table that match a filter

const tasks = new Map() // by key: its element
const mine = [{ key: "owner", cmp: "eq", val: me.user }, { key: "state", cmp: "eq", val: "open" }]
const table = client.newMapSubscription(`tasks:${me.team}`, { tagsFilter: { op: "and", nodes: mine } })

function showTask({ key, data, removed }) {
  tasks.get(key)?.remove()
  tasks.delete(key)
  if (removed) return // It is done, or somebody else's now.
  const form = build("#task-row", { ".title": data.title, ".room": `#${data.room}` })
  form.onsubmit = action(() => post(`/tasks/${key}`, { owner: form.owner.value.replace(/^@/, ""), state: "open" }))
  $(".done", form).onclick = action(() => post(`/tasks/${key}`, { owner: me.user, state: "done" }))
  tasks.set(key, $("#tasks").appendChild(form))
}

table.on("update", showTask)
table.on("sync", ({ entries }) => {
  tasks.clear()
  $("#tasks").replaceChildren()
  entries.forEach(showTask)
})

// The start: first the sidebar, and then the rest

function start() {
  openRoom()
  table.subscribe()
  addEventListener("hashchange", openRoom)
  document.addEventListener("visibilitychange", markRead)
}

$("#team").textContent = me.team
$("#me").textContent = `${me.user} · ${me.role}`
$("#note").hidden = me.role !== "staff"
for (const name of ["team", "user", "role"]) $("#login")[name].value = me[name]
all.subscribe()
client.connect()
