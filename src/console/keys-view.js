// The keys view: a prefix, a live page of keys, and the editor beside it.

import { access, resetSession } from "./access.js";
import { describeCollection } from "./collections.js";
import { focus, h, redraw } from "./dom.js";
import { Draft, isAddressable } from "./draft.js";
import { editor } from "./editor.js";
import { age, count, plural } from "./format.js";
import { Listing, POLL_MS, WATCHED_KEYS_MAX } from "./listing.js";
import { DATABASES, databasePrefix, splitDatabase } from "./redis-keys.js";
import { keysLink, replaceRoute, route } from "./route.js";
import { tabRank } from "./tabs.js";
import { isBox, kindOf, redisText } from "./values.js";
import {
  VERBATIM, badge, button, literal, loading, notice, placeholder, typed,
} from "./widgets.js";

/** @typedef {import("./causet.js").Item} Item */

const TYPING_PAUSE_MS = 200;
const PREVIEW_CHARS = 160;

let listing = new Listing("");
/**
 * The conditions under which the listing was started.
 * @type {unknown[]}
 */
let conditions = [];
/** @type {Draft | null} */
let draft = null;
/** The part of the route that `draft` was opened for. */
let opened = "";
/** The chosen database of the Redis port; empty for all keys. */
let database = "";
/** The typed prefix, within that database. */
let prefixText = "";
let typingTimer = 0;

/** @param {string} key @param {boolean} isNew */
function draftId(key, isNew) {
  return isNew ? "new" : key && `key ${key}`;
}

function typedPrefix() {
  return databasePrefix(database) + prefixText;
}

function mayDiscard() {
  return !draft?.isEdited || window.confirm("Discard your unsaved changes?");
}

/** @param {import("./route.js").Route} target */
function openDraft({ prefix, key, isNew }) {
  const previous = draft;
  opened = draftId(key, isNew);
  draft = null;
  if (!opened) {
    const row = listing.items?.findIndex((item) => item.key === previous?.key) ?? -1;
    focus(row >= 0 && previous?.base ? `row-${row}` : "new-key");
    return;
  }
  const own = new Draft(isNew ? prefix : key, isNew, () => {
    listing.refresh();
    if (draft !== own) return;
    opened = draftId(own.key, false);
    const link = keysLink({ prefix: listing.prefix, key: own.base ? own.key : "" });
    if (route().view === "keys") replaceRoute(link);
  });
  draft = own;
  if (!isNew && isAddressable(key)) own.load();
  focus(isNew ? "edit-key" : "editor");
}

/** Starts and stops the requests of this view, to suit the route, the token and the tab. */
export function followRoute() {
  const target = route();
  const isShown = target.view === "keys" && !access.needsToken;
  if (isShown && target.prefix !== listing.prefix) {
    listing.stop();
    listing = new Listing(target.prefix);
    if (target.prefix !== typedPrefix()) {
      ({ database, name: prefixText } = splitDatabase(target.prefix));
    }
  }
  const rank = isShown ? tabRank() : "hidden";
  const now = [listing, rank, access.session];
  if (now.some((it, index) => it !== conditions[index])) {
    if (rank === "hidden") listing.stop();
    else listing.start(rank === "front");
    if (access.session !== conditions[2] && isShown && draft?.phase === "failed") draft.load();
    conditions = now;
  }
  // In another view the draft is kept, so that its changes are still there on return.
  if (!isShown || draftId(target.key, target.isNew) === opened) return;
  if (mayDiscard()) openDraft(target);
  else replaceRoute(keysViewLink());
}

/** Returns the address of this view as the user left it. */
export function keysViewLink() {
  const isNew = opened === "new";
  return keysLink({ prefix: listing.prefix, key: isNew ? "" : draft?.key, isNew });
}

window.addEventListener("beforeunload", (event) => {
  if (draft?.isEdited) event.preventDefault();
});

/** @param {Event} event */
function onPrefixInput(event) {
  prefixText = typed(event);
  clearTimeout(typingTimer);
  typingTimer = window.setTimeout(listTypedPrefix, TYPING_PAUSE_MS);
  redraw();
}

function listTypedPrefix() {
  if (route().view === "keys") replaceRoute(keysLink({ ...route(), prefix: typedPrefix() }));
}

function databaseField() {
  const onchange = (/** @type {Event} */ event) => {
    database = typed(event);
    listTypedPrefix();
  };
  const choices = ["", ...Array.from({ length: DATABASES }, (_, number) => String(number))];
  const options = choices.map((value) => h("option", { value, selected: value === database },
    value ? `Redis database ${value}` : "All keys"));
  const attributes = { id: "database", "aria-label": "Database", value: database, onchange };
  return h("select", attributes, options);
}

/** @param {import("./redis-keys.js").KeyFacts} facts */
function timeToLive({ deadline }) {
  return deadline === null ? "none" : age((deadline - performance.now()) / 1000);
}

function liveness() {
  if (listing.failure) return listing.failure.status === 403 ? null : badge("warn", "Reconnecting");
  return {
    connecting: badge("idle", "Connecting"),
    live: badge("good", "Live"),
    partial: badge("warn", "Live, may lag"),
    polling: badge("idle", `Every ${POLL_MS / 1000} s`),
  }[listing.mode];
}

/** @param {Item} item @param {number} index */
function row({ key, text }, index) {
  const href = keysLink({ prefix: listing.prefix, key });
  const isOpen = opened === draftId(key, false);
  const collection = text ? describeCollection(key, text) : null;
  const isSummary = collection && text?.startsWith('{"$summary":');
  const shown = isSummary ? collection.size : text && (redisText(key, text) ?? text);
  const preview = shown?.slice(0, PREVIEW_CHARS).replace(/[\t\r\n]\s*/g, " ").trim();
  const facts = listing.facts.of(key);
  const type = collection?.type ?? facts?.type.replace("zset", "sorted set") ??
    (text && (key.startsWith("redis/") && isBox(text) ? "string" : kindOf(text)));
  const base = databasePrefix(database);
  return h("li", { key },
    h("a", { id: `row-${index}`, href, "aria-current": isOpen && "true" },
      h("span.key", {}, literal(key.startsWith(base) ? key.slice(base.length) : key)),
      // A new `key` replaces the element, which replays the animation that marks a change.
      preview ? h("span.preview", { key: preview }, literal(preview)) : null,
      type ? h("span.type", {}, type) : null,
      facts && h("span.ttl", {}, timeToLive(facts))));
}

function footer() {
  const { items, trail, next } = listing;
  const notes = [
    plural(items?.length ?? 0, "key") +
      (trail.length > 0 || next ? ` on page ${trail.length + 1}` : ""),
    !listing.hasPreviews && "values are too large to preview",
    listing.isTooLargeToWatch && `a prefix with up to ${count(WATCHED_KEYS_MAX)} keys is live`,
    listing.mode === "partial" && "a replica is out of reach",
  ];
  return h("footer", {},
    h("span.hint", { id: "page-note" }, notes.filter(Boolean).join(" · ")),
    (trail.length > 0 || next !== null) && h("div.actions", {},
      button("Previous", () => trail.length > 0 && listing.turnTo(trail.slice(0, -1)),
        { id: "previous-page", class: "small", "aria-disabled": trail.length === 0 && "true" }),
      button("Next", () => next !== null && listing.turnTo([...trail, next]),
        { id: "next-page", class: "small", "aria-disabled": next === null && "true" })));
}

function page() {
  const { items, failure, prefix, trail, next } = listing;
  if (failure?.status === 403) {
    return placeholder(`This token may not read ${prefix ? "this prefix" : "all keys"}`,
      "Enter a prefix that the token may read, such as app/.");
  }
  const trouble = failure && h("div.list-trouble", {}, notice("warn",
    h("p", {}, `${failure.text}. Trying again…`),
    /causal/i.test(failure.text) &&
      button("Reset metadata and accept older data", resetSession, { class: "small" })));
  if (!items) return trouble || loading("Listing keys…");
  if (items.length === 0 && trail.length === 0 && next === null) {
    return [trouble, placeholder(prefix ? "No keys with this prefix" : "No keys yet",
      "Keys appear here as soon as any client writes them.")];
  }
  return [
    trouble,
    h("div.columns", { "aria-hidden": "true" },
      h("span", {}, "Key"), h("span", {}, "Value"), h("span", {}, "Type"),
      items.some((it) => listing.facts.of(it.key)) && h("span", {}, "TTL")),
    h("ul", { id: "keys", "aria-label": "Keys" }, items.map(row)),
    footer(),
  ];
}

export function keysView() {
  const { prefix, items } = listing;
  const listed = items?.find((item) => item.key === draft?.key)?.text;
  const close = () => (location.hash = keysLink({ prefix }));
  const prefixField = h("input", {
    ...VERBATIM, id: "prefix", value: prefixText, placeholder: "all keys", oninput: onPrefixInput,
  });
  return h("div.view.keys", { key: "keys", class: draft && "editing" },
    h("header.toolbar", {},
      h("h1", {}, "Keys"),
      h("span", { id: "liveness", role: "status" }, liveness()),
      databaseField(),
      h("label.search", {}, h("span", {}, "Prefix"), prefixField),
      h("a.button.primary", { id: "new-key", href: keysLink({ prefix, isNew: true }) }, "New key")),
    h("section.card.list", {}, page()),
    draft && editor(draft, listed, close));
}
