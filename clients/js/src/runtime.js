// Detects Node.js and supplies its modules. They are looked up at run time, because browsers and
// bundlers would fail on an import.

const PROCESS = Reflect.get(globalThis, "process");
/** Only Node.js says why a request has failed. A browser hides the cause from scripts. */
export const IS_NODE_JS = Boolean(PROCESS?.versions?.node);
/** Deno and Bun imitate the modules, and are not known to apply their TLS options. */
export const HAS_NODE_MODULES =
  IS_NODE_JS && "getBuiltinModule" in PROCESS && !PROCESS.versions.deno && !PROCESS.versions.bun;

/** @param {string} name @returns {any} */
export function nodeModule(name) {
  return PROCESS.getBuiltinModule(`node:${name}`);
}
