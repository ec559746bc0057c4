// Describes the page as plain objects, and patches the document to match them.
//
// Strings only ever become text nodes or attribute values, so no data can become markup. A patch
// keeps each element whose position or `key` is unchanged, and with it the focus, the selection
// and the scroll position.

/**
 * @typedef {Record<string, any>} Attributes `on…` names a listener, and `key` a list item.
 * @typedef {{tag: string, attributes: Attributes, children: Child[]}} Tag
 * @typedef {Tag | string | number | false | null | undefined} Leaf
 * @typedef {Leaf | Array<Leaf | Leaf[]>} Child
 * @typedef {{node: Element | Text, attributes: Attributes, children: Map<string, Mount>}} Mount
 */

const SVG = "http://www.w3.org/2000/svg";

/**
 * @param {string} selector A tag name, with optional classes: `p.note.bad`.
 * @param {Attributes} attributes
 * @param {Child[]} children
 * @returns {Tag}
 */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const names = [...classes, attributes.class].filter(Boolean).join(" ");
  return { tag, attributes: { ...attributes, class: names || null }, children };
}

/**
 * Lists the children by an identity that does not change when a sibling comes or goes.
 * @param {Child[]} children
 * @param {string} path
 * @param {Map<string, Tag | string>} found
 */
function identify(children, path = "", found = new Map()) {
  children.forEach((child, index) => {
    if (Array.isArray(child)) {
      identify(child, `${path}${index}.`, found);
    } else if (typeof child === "string" || typeof child === "number") {
      found.set(`${path}${index}`, String(child));
    } else if (child) {
      // A key may be any text, including the index of a sibling.
      const { key } = child.attributes;
      found.set(`${path}${child.tag}${key === undefined ? `@${index}` : `=${key}`}`, child);
    }
  });
  return found;
}

/** @param {Element} element @param {Attributes} before @param {Attributes} after */
function patchAttributes(element, before, after) {
  const properties = /** @type {Record<string, any>} */ (element);
  for (const name of Object.keys({ ...before, ...after })) {
    const value = after[name];
    if (name === "key" || value === before[name]) continue;
    if (name.startsWith("on")) {
      properties[name] = value;
    } else if (name === "value") {
      // An assignment moves the caret, even if the text is the same.
      if (properties.value !== value) properties.value = value;
    } else if (value === null || value === undefined || value === false) {
      element.removeAttribute(name);
    } else {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
}

/** @param {Element} parent @param {Tag | string} child @returns {Mount} */
function create(parent, child) {
  let node;
  if (typeof child === "string") node = document.createTextNode(child);
  else if (child.tag === "svg" || parent.namespaceURI === SVG) {
    node = document.createElementNS(SVG, child.tag);
  } else node = document.createElement(child.tag);
  return { node, attributes: {}, children: new Map() };
}

/** @param {Element} parent @param {Map<string, Mount>} mounts @param {Child[]} children */
function patch(parent, mounts, children) {
  const wanted = identify(children);
  for (const [id, { node }] of mounts) {
    if (wanted.has(id)) continue;
    node.remove();
    mounts.delete(id);
  }
  let next = parent.firstChild;
  for (const [id, child] of wanted) {
    const mount = mounts.get(id) || create(parent, child);
    const { node } = mount;
    mounts.set(id, mount);
    if (typeof child === "string") {
      if (node.nodeValue !== child) node.nodeValue = child;
    } else if (node instanceof Element) {
      patchAttributes(node, mount.attributes, child.attributes);
      mount.attributes = child.attributes;
      patch(node, mount.children, child.children);
    }
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

let draw = () => {};
let isDue = false;
let focusId = "";

/**
 * Makes `root` show `view()`, now and after each `redraw`.
 * @param {Element} root
 * @param {() => Child[]} view
 */
export function mount(root, view) {
  const mounts = new Map();
  root.replaceChildren();
  draw = () => patch(root, mounts, view());
  redraw();
}

/** Patches the document once the running code has finished. */
export function redraw() {
  if (isDue) return;
  isDue = true;
  queueMicrotask(() => {
    isDue = false;
    draw();
    const element = focusId && document.getElementById(focusId);
    focusId = "";
    if (element) element.focus();
  });
}

/**
 * Redraws, and then focuses an element.
 * @param {string} id
 */
export function focus(id) {
  focusId = id;
  redraw();
}
