// The small parts that several views share.

import { h } from "./dom.js";
import { bytes } from "./format.js";

/**
 * @typedef {import("./dom.js").Child} Child
 * @typedef {"good" | "warn" | "bad" | "idle"} Tone
 */

/** Characters that have no glyph, or that reorder the text around them. */
const INVISIBLE = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|^ | $)/u;

/**
 * Shows a key or a value with every character visible.
 * @param {string} text
 */
export function literal(text) {
  const parts = text.split(INVISIBLE).map((part, index) => {
    if (index % 2 === 0) return part;
    const code = Number(part.codePointAt(0)).toString(16).toUpperCase();
    return h("span.escape", {}, `U+${code.padStart(4, "0")}`);
  });
  return h("bdi.literal", { dir: "ltr" }, parts);
}

/**
 * Shows a node's address on one line. The domain of a long host name is the first part to be cut.
 * @param {string} address
 */
export function nodeName(address) {
  const [, name = address, domain, port] = /^([a-z][^.]*)(\..*)(:\d+)$/.exec(address) ?? [];
  return h("span.node-name", { title: address },
    h("span", {}, name), domain && [h("span.domain", {}, domain), h("span", {}, port)]);
}

/** @param {Tone} tone @param {string} text */
export function badge(tone, text) {
  return h("span.badge", { class: tone }, text);
}

/** @param {string} label @param {() => unknown} onclick @param {Record<string, any>} attributes */
export function button(label, onclick, attributes = {}) {
  const base = { type: "button", onclick: () => void onclick() };
  return h("button.button", { ...base, ...attributes }, label);
}

/** @param {Tone} tone @param {Child[]} children */
export function notice(tone, ...children) {
  return h("div.notice", { class: tone, role: tone === "bad" ? "alert" : "status" }, ...children);
}

/**
 * Fills the place of content that is empty or unavailable.
 * @param {string} title
 * @param {Child} text
 * @param {Child} [action]
 */
export function placeholder(title, text, action) {
  return h("div.placeholder", { role: "status" },
    h("p.placeholder-title", {}, title), h("p", {}, text), action);
}

/** @param {string} text */
export function loading(text) {
  return h("div.placeholder.loading", { role: "status" }, h("span.spinner"), h("p", {}, text));
}

/**
 * One entry of a `dl`.
 * @param {string} label
 * @param {Child} value
 */
export function figure(label, value) {
  return h("div", { key: label }, h("dt", {}, label), h("dd", {}, value));
}

/** @param {number} percent @param {string} label */
export function bar(percent, label) {
  return h("svg.share-bar", { role: "img", "aria-label": label },
    h("rect", { width: `${Math.min(100, percent)}%`, height: "100%" }));
}

/**
 * Shows a node's store against its limit.
 * @param {import("./monitor.js").Replica} replica
 */
export function storeMeter(replica) {
  const percent = replica["store-used-percent"];
  return percent !== null && h("div.store-meter", { class: percent >= 90 && "nearly-full" },
    bar(percent, "Store"),
    h("span.hint", {}, `${percent} % of ${bytes(replica["store-max-bytes"])}`));
}

/**
 * Returns a `keydown` listener for the Enter key.
 * @param {() => unknown} action
 */
export function onEnter(action) {
  return (/** @type {KeyboardEvent} */ event) => {
    if (event.key === "Enter" && !event.isComposing) action();
  };
}

/**
 * Returns the text of the field that an event came from.
 * @param {Event} event
 */
export function typed(event) {
  return /** @type {HTMLInputElement} */ (event.target).value;
}

/** Attributes for a field that holds data, which the browser must not correct or remember. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
