// The commands. Each says what will happen, and waits for a confirmation.

import { at, call, reason, session } from "./api.js";
import { cluster } from "./cluster.js";
import { byId, choice, field, formValues, h, name, note, show } from "./dom.js";

let toastTimer = 0;

/**
 * @param {string} verb @param {string} target @param {import("./dom.js").Child[]} content
 * @param {(values: Record<string, string>) => Promise<string>} run Returns the outcome.
 */
function confirm(verb, target, content, run) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
  const [submit, problem] = [h("button.primary", {}, verb), h("p.problem", { role: "alert" })];
  /** @param {Event} event */
  async function onsubmit(event) {
    submit.toggleAttribute("disabled", true);
    let outcome;
    try {
      outcome = await run(formValues(event));
      if (submit.isConnected) dialog.close();
    } catch (error) {
      problem.textContent = outcome = `${verb} failed: ${reason(error)}.`;
      submit.toggleAttribute("disabled", false);
      if (submit.isConnected && dialog.open) return;
    }
    show("toast", outcome);
    clearTimeout(toastTimer);
    toastTimer = setTimeout(() => show("toast"), 8000);
  }
  const cancel = h("button", { type: "button", autofocus: true, onclick: () => dialog.close() }, "Cancel");
  dialog.replaceChildren(h("form", { onsubmit },
    h("h2", { id: "question" }, `${verb} `, name(target), "?"), content, problem,
    h("div.buttons", {}, cancel, submit)));
  dialog.showModal();
}

/** @param {string} id @param {Parameters<typeof confirm>} question */
function anyButton(id, ...question) {
  const [verb, target] = question;
  const onclick = () => confirm(...question);
  return h("button", { id, "aria-label": `${verb} ${target}`, disabled: cluster.isStale, onclick }, verb);
}

/** Those who may only read get no buttons. @param {Parameters<typeof anyButton>} parts */
const button = (...parts) => session.permission !== "read" && anyButton(...parts);

/** @param {string} room @param {boolean} isKeyed */
export function publishButton(room, isKeyed) {
  return session.rights.includes("publish_messages") && anyButton("publish", "Publish", `to ${room}`, [
    note("Subscribers, consumers and webhooks receive it like a backend's message. It cannot be taken back."),
    isKeyed && field("Key of the row", "key", { required: true }),
    h("label", {}, "Message, as JSON", h("textarea", { name: "data", rows: 5, required: true, spellcheck: "false" })),
    field("Tags, as JSON (optional)", "tags", { placeholder: '{"team": "red"}', spellcheck: "false" }),
  ], async ({ data, ...fields }) => {
    const { result } = await call("room/publish", { room, ...fields }, data);
    return result.offset ? `Published at offset ${result.offset}.` : "Published.";
  });
}

/** @param {string} node */
const othersReady = (node) => cluster.members.filter(({ name, status }) => name !== node && status?.ready);

/** @param {import("./cluster.js").Status} status */
export function drainButton({ node, drain, mode }) {
  if (drain) {
    return button(`drain-${node}`, "Undrain", node, [note("The node accepts clients again.")], () =>
      call(at(node, "undrain"), {}, "").then(() => `${node} is back in service.`));
  }
  return button(`drain-${node}`, "Drain", node, [
    note(mode === "cluster" && "The node hands over its partitions. ",
      "Its clients are asked to reconnect elsewhere, and it accepts no new ones until you undrain it."),
    mode !== "redis" && !othersReady(node).length && h("p.problem", {}, "No other node is ready to take its clients."),
    field("Time limit, such as 60s", "budget", { placeholder: "drain.budget" }),
  ], (values) => call(at(node, "drain"), values, "").then(() => `${node} is draining.`));
}

/** @param {import("./cluster.js").Partition} partition */
export function moveButton({ id, owner = "" }) {
  const targets = othersReady(owner).map(({ name }) => name);
  return targets.length > 0 && button(`move-${id}`, "Move", `p${id}`, [
    note("Writes pause briefly while the owner changes. A node without a replica first copies the partition."),
    choice("New owner", "node", targets),
  ], ({ node }) => call("move", { partition: `${id}`, node }, "").then(() => `p${id} is moving to ${node}.`));
}

/** @param {import("./clients.js").Client} client */
export function disconnectButton({ id, user, address, node }) {
  return button(`disconnect-${id}`, "Disconnect", user || "this guest", [
    note(`Closes this connection from ${address} to ${node}. The user can connect again; `,
      h("code", {}, "vencejo revoke"), " also invalidates their tokens."),
  ], async () => {
    const { result } = await call("disconnect", { client: id }, "");
    if (result.num_clients) return "The client was disconnected.";
    if (result.unreached?.includes(node)) throw new Error(`${node} does not answer`);
    return "The client had already left.";
  });
}
