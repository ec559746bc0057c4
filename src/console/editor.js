// The panel that creates, edits and deletes one key.

import { describeCollection } from "./collections.js";
import { focus, h, redraw } from "./dom.js";
import { UNADDRESSABLE, isAddressable, secondsLeft } from "./draft.js";
import { age, count } from "./format.js";
import { isBox, redisText } from "./values.js";
import { VERBATIM, button, literal, loading, notice, onEnter, typed } from "./widgets.js";

/** @typedef {import("./draft.js").Draft} Draft */

/** A text field with a longer value stalls the page, so the user must ask for it. */
const EDITABLE_CHARS_MAX = 128 * 1024;
const EXCERPT_CHARS = 2000;
const MEMBERS_SHOWN_MAX = 200;
const MEMBER_CHARS = 200;
const PATCH_HINTS = {
  counter: "A counter: saving adds the difference",
  set: "A set, which stays sorted: saving adds and removes members",
  object: "An object: saving changes the edited fields",
  sorted: "A sorted set: saving changes the edited members",
  list: "A list, which only the Redis port changes",
  stream: "A stream, which only the Redis port changes",
};

/** @param {string} text @param {string} label */
function excerpt(text, label) {
  const shown = text.length > EXCERPT_CHARS ? `${text.slice(0, EXCERPT_CHARS)}…` : text;
  return h("pre.excerpt", { tabindex: 0, role: "group", "aria-label": label }, shown);
}

/**
 * @param {Draft} draft
 * @param {import("./draft.js").Field} field
 * @param {(text: string) => void} set
 */
function fieldAttributes(draft, field, set) {
  const isInvalid = draft.message?.field === field;
  return {
    ...VERBATIM,
    id: `edit-${field}`,
    readonly: draft.isBusy,
    "aria-invalid": isInvalid && "true",
    "aria-describedby": isInvalid && "edit-message",
    onkeydown: field === "value" ? null : onEnter(() => draft.save()),
    oninput(/** @type {Event} */ event) {
      set(typed(event));
      draft.message = null;
      // The conflict's version belongs to the key that was refused.
      if (field === "key") draft.conflict = null;
      redraw();
    },
  };
}

/** @param {import("./collections.js").Scored[]} ranking */
function memberTable(ranking) {
  const rows = ranking.slice(0, MEMBERS_SHOWN_MAX).map(({ member, score }) => h("tr", {},
    h("td", {}, literal(member.slice(0, MEMBER_CHARS)), member.length > MEMBER_CHARS && "…"),
    h("td", {}, score)));
  return h("div.field", {}, "Sorted set",
    h("div.excerpt", { id: "members", tabindex: 0, role: "group", "aria-label": "Members" },
      h("table", {},
        h("thead", {}, h("tr", {}, h("th", {}, "Member"), h("th", {}, "Score"))),
        h("tbody", {}, rows))),
    rows.length < ranking.length &&
      h("p.hint", {}, `The lowest ${rows.length} of ${count(ranking.length)} scores.`));
}

/** @param {string} key @param {string | undefined} listed */
function tooLarge(key, listed) {
  const collection = listed && describeCollection(key, listed);
  const subject = collection ? `${collection.type} of ${collection.size}` : "key";
  return h("div.stack", { key: "too-large" }, notice("idle",
    h("p", {}, `This ${subject} is too large to show or edit here.`),
    h("p", {}, "Read it with HSCAN, SSCAN or ZSCAN on the Redis port, or with “causet export”. " +
      "DEL or “causet delete” removes it.")));
}

/** @param {Draft} draft */
function valueField(draft) {
  if (draft.text === draft.base?.text && draft.text.length > EDITABLE_CHARS_MAX &&
      !draft.showsLargeValue) {
    const showAll = () => {
      draft.showsLargeValue = true;
      focus("edit-value");
    };
    return h("div.field", {}, "Value", excerpt(draft.text, "Start of the value"),
      h("p.hint", {}, `The value has ${count(draft.text.length)} characters, so editing is slow.`),
      button("Edit the whole value", showAll, { class: "small" }));
  }
  const attributes = fieldAttributes(draft, "value", (text) => (draft.text = text));
  const type = !draft.replacesWhole && draft.base?.type;
  const hint = type ? PATCH_HINTS[draft.ranking ? "sorted" : type] : "JSON, saved as typed";
  return h("label.field", {}, h("span", {}, "Value ", h("span.hint", { id: "value-hint" }, hint)),
    h("textarea",
      { ...attributes, rows: 8, value: draft.text, placeholder: '{"hello": "world"}' }));
}

/** @param {Draft} draft */
function replaceChoice(draft) {
  const onchange = () => {
    draft.replacesWhole = !draft.replacesWhole;
    redraw();
  };
  // A new `key` replaces the element, which the user's click has changed.
  const attributes = { key: draft.base?.version, checked: draft.replacesWhole, onchange };
  // The replica indexes only those members of a sorted set that patches have written.
  return draft.base?.type && !draft.ranking && !draft.hasElements && h("label.choice", {},
    h("input", { ...attributes, type: "checkbox", id: "replace-whole" }),
    "Replace the value, and erase concurrent changes");
}

/** @param {Draft} draft */
function ttlField(draft) {
  const left = draft.isTtlEdited ? null : secondsLeft(draft.base);
  const attributes = fieldAttributes(draft, "ttl", (ttlText) =>
    Object.assign(draft, { ttlText, isTtlEdited: true }));
  return h("label.field", {}, h("span", {}, "TTL ", h("span.hint", {}, "seconds")),
    h("input",
      { ...attributes, inputmode: "decimal", value: draft.ttlText, placeholder: "Never expires" }),
    left !== null && h("span.hint", {},
      left > 0 ? `Expires in ${age(left)}. Saving keeps that deadline.` : "The key has expired."));
}

/** @param {Draft} draft @param {NonNullable<Draft["conflict"]>} conflict */
function conflictChoice(draft, { action, theirs, version }) {
  const left = secondsLeft(theirs);
  // A token that may only write is not shown the value that refuses a new key.
  const exists = theirs !== null || draft.base === null;
  const change = draft.base ? "Someone else has changed this key." : "This key already exists.";
  const insist = action === "save" ? "Overwrite with mine" : "Delete anyway";
  const yieldToThem = () => {
    draft.adopt(theirs);
    focus("edit-value");
    draft.onSettled();
  };
  return h("div.notice.warn", { id: "conflict", role: "alert", tabindex: -1 },
    h("p", {}, h("strong", {}, exists ? change : "This key was deleted, or has expired."),
      action === "save" ? " Your value was not saved." : " Nothing was deleted."),
    theirs && [
      h("p", {}, left === null ? "Its value is now:" : `Its value, which expires in ${age(left)}:`),
      excerpt(theirs.text, "The stored value"),
    ],
    h("div.actions", {},
      button(exists ? "Keep theirs" : "Discard mine", yieldToThem, { id: "keep-theirs" }),
      (exists || action === "save") && button(exists ? insist : "Create it again",
        () => draft[action](version), { id: "insist", class: "danger" })));
}

/** @param {Draft} draft */
function actions(draft) {
  /** @param {boolean} isConfirmingDelete */
  const confirm = (isConfirmingDelete) => () => {
    draft.isConfirmingDelete = isConfirmingDelete;
    focus(isConfirmingDelete ? "keep" : "delete");
  };
  if (draft.isConfirmingDelete) {
    return h("div.actions", { key: "confirm" },
      h("strong", { id: "delete-question" }, "Delete this key?"),
      button("Delete", () => draft.delete(), { id: "confirm-delete", class: "danger" }),
      button("Cancel", confirm(false), { id: "keep", "aria-describedby": "delete-question" }));
  }
  const busy = { "aria-disabled": draft.isBusy && "true" };
  return h("div.actions", {},
    button(draft.base ? "Save" : "Create", () => draft.save(),
      { ...busy, id: "save", class: "primary" }),
    draft.base && button("Delete…", confirm(true), { ...busy, id: "delete", class: "end" }));
}

/** @param {Draft} draft @param {string | undefined} listed */
function body(draft, listed) {
  const { key, isNew, base, phase, conflict, message } = draft;
  const said = message && h("div", { id: "edit-message" }, notice(message.tone, message.text));
  if (!isNew && !isAddressable(key)) {
    return h("div.stack", { key: "dots" },
      notice("warn", UNADDRESSABLE), listed && excerpt(listed, "Value"));
  }
  if (phase === "loading") return loading("Reading the key…");
  if (phase === "too-large") return tooLarge(key, listed);
  if (phase === "failed") {
    return h("div.stack", { key: "failed" }, said, button("Try again", () => draft.load()));
  }
  const boxed = base && isBox(base.text) ? redisText(key, base.text) : null;
  const isOutdated = base && listed !== undefined && listed !== base.text && !draft.isBusy;
  return h("div.stack", { key: "form" },
    isNew && h("label.field", {}, "Key",
      h("input", { ...fieldAttributes(draft, "key", (text) => (draft.key = text)), value: key })),
    boxed !== null && h("div.field", {}, "Redis string", excerpt(boxed, "The string as text")),
    draft.ranking && memberTable(draft.ranking),
    valueField(draft),
    replaceChoice(draft),
    ttlField(draft),
    conflict ? conflictChoice(draft, conflict) : actions(draft),
    said,
    isOutdated && !conflict && !message && notice("idle",
      h("p", {}, "This key has changed since you opened it."),
      button("Load the new value", () => draft.load().then(() => focus("edit-value")),
        { class: "small" })));
}

/**
 * @param {Draft} draft
 * @param {string | undefined} listed The key's value in the list, if the list shows it.
 * @param {() => void} close
 */
export function editor(draft, listed, close) {
  /** @param {KeyboardEvent} event */
  const onkeydown = (event) => {
    if (event.key === "Escape" && !event.isComposing) close();
    const isSave = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (isSave && draft.phase === "ready") draft.save();
  };
  const attributes = { id: "editor", tabindex: -1, "aria-labelledby": "editor-title", onkeydown };
  return h("section.card.editor", attributes,
    h("header", {},
      h("h2", { id: "editor-title" }, draft.isNew ? "New key" : literal(draft.key)),
      button("Close", close, { id: "close-editor", class: "small" })),
    body(draft, listed));
}
