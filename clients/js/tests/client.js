// Copies of the client for tests that must not race the real clock.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { compileFunction } from "node:vm";

const FILE = fileURLToPath(new URL("../causet.js", import.meta.url));
const SOURCE = readFileSync(FILE, "utf8");

/**
 * Returns the exports of a new copy of causet.js. The members of `globals` hide those globals from
 * this copy alone. Each of `edits` is a text of the source and its replacement.
 */
export function loadClient(globals, edits = []) {
  let source = SOURCE;
  for (const [text, replacement] of [...edits, ["\nexport {", "\nreturn {"]]) {
    assert.equal(source.split(text).length, 2, `causet.js has ${text} exactly once`);
    source = source.replace(text, replacement);
  }
  const load = compileFunction(`"use strict";${source}`, Object.keys(globals), { filename: FILE });
  return load(...Object.values(globals));
}

/**
 * Returns a client that waits a minute for a silent node, so that a busy machine causes no
 * failover. With `isInBrowser`, it does not find Node.js.
 */
export function patientClient({ isInBrowser = false } = {}) {
  return loadClient(isInBrowser ? { globalThis: {} } : {}, [
    ["const SILENCE = 2;", "const SILENCE = 60;"],
    ["const STREAM_SILENCE = 3;", "const STREAM_SILENCE = 60;"],
    ["deadline = 10,", "deadline = 120,"],
  ]);
}
