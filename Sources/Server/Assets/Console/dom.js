// Builds and updates the page. Strings only ever become text nodes and attribute values.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Child | Child[]} Content */

const svgTags = new Set(["svg", "path"]);
const handlers = ["onclick", "onchange", "onsubmit", "onkeydown", "onpointermove", "onpointerleave", "onblur"];

/**
 * @param {string} selector A tag and its classes, such as `p.muted`.
 * @param {Record<string, string | number | boolean | undefined | ((event: any) => unknown)>} attributes
 * @param {Content[]} children
 */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = svgTags.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  element.classList.add(...classes.filter(Boolean));
  for (const [name, value] of Object.entries(attributes)) {
    if (handlers.includes(name)) Reflect.set(element, name, value);
    else if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const child of children.flat()) if (child) element.append(child);
  return element;
}

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Changes only what differs, so that focus, selected text and half-typed input survive a refresh.
 * @param {string} id @param {Content[]} content
 */
export function show(id, ...content) {
  const focused = document.activeElement?.id;
  patch(byId(id), h("div", {}, ...content));
  // The focus follows a row that has moved, and never passes to the button of another.
  if (focused && document.activeElement?.id !== focused) (byId(focused) ?? byId("view")).focus({ preventScroll: true });
}

/** @param {Element} parent @param {Element} model */
function patch(parent, model) {
  const [before, after] = [[...parent.childNodes], [...model.childNodes]];
  after.forEach((next, index) => {
    const old = before[index];
    if (!old) parent.append(next);
    else if (old.nodeName !== next.nodeName) old.replaceWith(next);
    else if (old instanceof Element && next instanceof Element) {
      if (old.getAttribute("data-key") !== next.getAttribute("data-key")) old.removeAttribute("open");
      for (const name of old.getAttributeNames()) {
        if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
      }
      for (const { name, value } of next.attributes) {
        if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      }
      for (const name of handlers) Reflect.set(old, name, Reflect.get(next, name));
      patch(old, next);
    } else if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
  });
  for (const old of before.slice(after.length)) old.remove();
}

export const redraw = () => dispatchEvent(new Event("redraw"));

/** A name that a user chose. Control characters are spelled out, so they cannot disguise it. @param {string} text */
export const name = (text) =>
  h("bdi", {}, text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => `\\u{${found.charCodeAt(0).toString(16)}}`));

/** @param {Content[]} content */
export const note = (...content) => h("p.muted", {}, ...content);

/** @param {string} tone `good`, `info`, `warning` or `critical` @param {string} text */
export const badge = (tone, text) => h(`span.badge.${tone}`, {}, text);

/** @param {string} title @param {Content[]} content */
export const card = (title, ...content) => h("section.card", {}, h("h2", {}, title), ...content);

/** @param {string[]} columns A leading `#` marks numbers. @param {Content[][]} rows @param {string} ifEmpty */
export function table(columns, rows, ifEmpty) {
  if (!rows.length) return note(ifEmpty);
  const labels = columns.map((column) => column.replace("#", ""));
  const kinds = columns.map((column) => (column.startsWith("#") ? "number" : ""));
  return h("table", {},
    h("thead", {}, h("tr", {}, labels.map((label, i) => h(`th.${kinds[i]}`, { scope: "col" }, label)))),
    h("tbody", {}, rows.map((row) =>
      h("tr", {}, row.map((cell, i) => h(`td.${kinds[i]}`, { "data-label": labels[i] }, cell))))));
}

/** @param {string} label @param {string} key @param {Parameters<typeof h>[1]} attributes */
export const field = (label, key, attributes = {}) =>
  h("label", {}, label, h("input", { name: key, autocomplete: "off", autocapitalize: "off", ...attributes }));

/** @param {string} label @param {string} key @param {string[]} options @param {string} [chosen] */
export const choice = (label, key, options, chosen) =>
  h("label", {}, label,
    h("select", { name: key }, options.map((value) => h("option", { value, selected: value === chosen }, value))));

/** The filled-in fields of the form that handles an event. @param {Event} event */
export function formValues(event) {
  event.preventDefault();
  const entries = [...new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))];
  return Object.fromEntries(entries.filter(([, value]) => value).map(([key, value]) => [key, String(value)]));
}

/** A form whose values go into the URL, so that a view can be shared. @param {Content[]} fields */
export function filters(...fields) {
  /** @param {Event} event */
  const apply = (event) => {
    history.replaceState(null, "", `${location.hash.split("?")[0]}?${new URLSearchParams(formValues(event))}`);
    redraw();
  };
  return h("form.fields", { role: "search", onsubmit: apply, onchange: apply }, ...fields, h("button", {}, "Apply"));
}
