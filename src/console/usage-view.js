// The usage view: keys and bytes by prefix, the largest keys, and each store against its limit.

import { h } from "./dom.js";
import { bytes, count } from "./format.js";
import { monitor } from "./monitor.js";
import { keysLink } from "./route.js";
import { PARTS, addTo, followUsage, usage } from "./usage.js";
import {
  VERBATIM, bar, button, literal, loading, nodeName, placeholder, storeMeter, typed,
} from "./widgets.js";

/**
 * @typedef {import("./usage.js").Figures} Figures
 * @typedef {NonNullable<typeof usage.count>} Count
 * @typedef {{label: import("./dom.js").Child, figures: Figures}} Row
 */

const ROWS_MAX = 50;
const COLUMNS = ["Prefix", "Share", "Bytes", "Keys", "Expiring", "Evictable", "Tombstones"];

/** @param {string} prefix */
function usageLink(prefix) {
  return keysLink({ prefix }).replace("#/keys", "#/usage");
}

/** @param {Row} row @param {Figures} total */
function tableRow({ label, figures }, total) {
  const share = (100 * figures.bytes) / total.bytes;
  const parts = ["expiring", "evictable", "tombstone"].map((it) => figures[`${it}-bytes`]);
  return h("tr", {},
    h("th", { scope: "row" }, label),
    h("td", {}, figures !== total && bar(share, `${count(share)} %`)),
    h("td", {}, bytes(figures.bytes)),
    h("td", {}, count(figures.keys)),
    parts.map((it) => h("td", {}, `${count((100 * it) / figures.bytes)} %`)));
}

/** @param {Count} counted @returns {Row[]} */
function rows({ prefix, prefixes, sums }) {
  const ranked = [...prefixes].sort(([, a], [, b]) => b.bytes - a.bytes);
  const other = ranked.splice(ROWS_MAX).reduce((sum, [, it]) => addTo(sum, it), { ...sums.other });
  const named = ranked.map(([name, figures]) =>
    ({ label: h("a", { href: usageLink(name) }, literal(name)), figures }));
  const label = h("a", { href: keysLink({ prefix }) }, "No further level");
  named.push({ label, figures: sums.direct });
  named.sort((a, b) => b.figures.bytes - a.figures.bytes);
  return [...named, { label: "Smaller prefixes", figures: other }].filter((it) => it.figures.bytes);
}

/** @param {Count} counted */
function prefixTable(counted) {
  const { prefix, parts, failure, sums: { total } } = counted;
  if (failure?.status === 403) {
    return placeholder(`This token may not read ${prefix ? "this prefix" : "all keys"}`,
      "Enter a prefix that the token may read, such as app/.");
  }
  if (failure) return placeholder("The count has failed", `${failure.text}.`);
  if (parts < PARTS) return loading(`Counting… ${count((100 * parts) / PARTS)} %`);
  if (!total.bytes) return placeholder("No keys", "Nothing is stored under this prefix.");
  return h("table", { id: "prefixes" },
    h("thead", {}, h("tr", {}, COLUMNS.map((it) => h("th", { scope: "col" }, it)))),
    h("tbody", {}, rows(counted).map((it) => tableRow(it, total))),
    h("tfoot", {}, tableRow({ label: "One replica of each shard", figures: total }, total)));
}

/** @param {string} id @param {string} title @param {import("./dom.js").Child[][]} pairs */
function pairTable(id, title, pairs) {
  const body = pairs.map(([name, value]) =>
    h("tr", {}, h("th", { scope: "row" }, name), h("td", {}, value)));
  return pairs.length > 0 &&
    h("section.card", { id }, h("h2", {}, title), h("table", {}, h("tbody", {}, body)));
}

export function usageView() {
  const counted = usage.count;
  if (!counted) return loading("Counting…");
  const { prefix, parts, largest } = counted;
  const onchange = (/** @type {Event} */ event) => (location.hash = usageLink(typed(event)));
  const field = { ...VERBATIM, id: "prefix", value: prefix, placeholder: "all keys", onchange };
  const keys = (parts === PARTS ? largest : []).map(({ key, bytes: size }) =>
    [h("a", { href: keysLink({ prefix, key }) }, literal(key)), bytes(size)]);
  const stores = (monitor.status?.replicas ?? []).map((it) =>
    [nodeName(it["socket-address"]), storeMeter(it)]);
  return h("div.view.usage", { key: "usage" },
    h("header.toolbar", {},
      h("h1", {}, "Usage"),
      prefix && h("a.button.small", { href: usageLink(prefix.replace(/[^/:]*.$/su, "")) }, "Up"),
      h("label.search", {}, h("span", {}, "Prefix"), h("input", field)),
      button("Count again", () => followUsage(true))),
    h("section.card.by-prefix", {}, prefixTable(counted)),
    pairTable("largest", "Largest keys", keys),
    pairTable("stores", "Stores", stores));
}
