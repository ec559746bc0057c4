// The address of what the page shows, as in `#/keys?prefix=user/&key=user/7`.
//
// The route is in the fragment, so the node serves one page under any path prefix.

/** @typedef {{view: string, prefix: string, key: string, isNew: boolean}} Route */

/** @returns {Route} */
export function route() {
  const [, view = "", query = ""] = /^#\/([a-z]*)\??(.*)$/.exec(location.hash) || [];
  const parameters = new URLSearchParams(query);
  const [prefix, key] = [parameters.get("prefix") || "", parameters.get("key") || ""];
  return { view, prefix, key, isNew: parameters.has("new") };
}

/** @param {{prefix: string, key?: string, isNew?: boolean}} target */
export function keysLink({ prefix, key, isNew }) {
  const parameters = new URLSearchParams();
  if (prefix) parameters.set("prefix", prefix);
  if (key) parameters.set("key", key);
  if (isNew) parameters.set("new", "");
  return `#/keys?${parameters}`.replace(/%2F/g, "/").replace(/\?$/, "");
}

/**
 * Goes to `link` without a new entry in the history.
 * @param {string} link
 */
export function replaceRoute(link) {
  history.replaceState(null, "", link);
  window.dispatchEvent(new Event("hashchange"));
}
