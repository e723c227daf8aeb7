// The permission explorer: what a client may do in a room, and by which rule.

import { call, reason } from "./api.js";
import { badge, card, choice, field, formValues, h, name, note, redraw, table } from "./dom.js";

/** @typedef {{allowed: boolean, rule: string, reason: string, notes: string[]}} Explanation */

const actions = ["subscribe", "history", "publish", "presence", "share-cursor"];
let kind = "guest";
/** @type {{room?: string, answers?: Explanation[], problem?: string}} */
let result = {};

/** @param {Event} event */
async function onsubmit(event) {
  const { client, token, roles, ...query } = formValues(event);
  if (roles) query.roles = roles.split(",").map((role) => role.trim()).join();
  if (client === "backend") query.backend = "true";
  /** @type {typeof result} */
  const own = (result = { room: query.room });
  try {
    own.answers = await Promise.all(actions.map((action) => call("explain", { ...query, action }, token?.trim())));
  } catch (error) {
    own.problem = `Not checked: ${reason(error)}.`;
  }
  redraw();
}

/** @param {Event} event */
function onchange(event) {
  [kind, result] = [formValues(event).client, {}];
  redraw();
}

/** @param {import("./api.js").Query} query */
export function permissions(query) {
  // The form is empty when the view opens, so an earlier answer would have no question.
  if (!document.getElementById("explorer")) [kind, result] = [query.client ?? kind, {}];
  const { room = "", answers, problem } = result;
  return card("Permission explorer",
    note("Shows what a client may do in a room, and which rule decides. It changes nothing."),
    h("form.fields", { id: "explorer", onsubmit, onchange },
      field("Room", "room", { required: true, value: query.room }),
      choice("Client", "client", ["guest", "user", "token", "backend"], kind),
      h("div.fields", {}, kind === "user" &&
        [field("User", "user", { required: true }), field("Roles", "roles", { placeholder: "staff, admin" })]),
      h("div.fields", {}, kind === "token" && field("Token", "token", { required: true, spellcheck: "false" })),
      h("button.primary", {}, "Explain")),
    h("div", { role: "status" }, problem && h("p.problem", {}, problem), answers && [
      h("h2", {}, "In ", name(room)),
      table(["Request", "Decision", "Rule", "Reason"], answers.map((answer, index) => [
        actions[index], answer.allowed ? badge("good", "allowed") : badge("critical", "denied"),
        h("code", {}, answer.rule), name(answer.reason),
      ]), ""),
      ...[...new Set(answers.flatMap(({ notes }) => notes))].map((text) => note("Note: ", name(text), ".")),
    ]));
}
