// Joins the modules in src/ into causet.js, the single file that programs and the console load.
//
//   node clients/js/generate.js            writes causet.js
//   node clients/js/generate.js --check    writes nothing, and fails if causet.js is out of date
//
// Each module follows those that it imports, and all share one scope. This needs no parser because
// a module opens with a `//` comment and has only these forms at its left margin:
//
//   import { a, b } from "./other.js";
//   export { a, b } from "./other.js";                only in index.js: the exports of causet.js
//   [export] const|class|[async] function name ...
//   /** @typedef {import("./other.js").T} T */        or from "../causet.js", the declarations

import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import process from "node:process";
import { Script } from "node:vm";

const SOURCES = new URL("src/", import.meta.url);
const TARGET = new URL("causet.js", import.meta.url);
const ENTRY = "index.js";
const COMMAND = "node clients/js/generate.js";
const NOTICE = `// Generated from clients/js/src/. Do not edit: change the modules there, then run
// \`${COMMAND}\`.`;
const RULE = `// ${"-".repeat(96)}`;

const LINK = /^(import|export) \{ (\w+(?:, \w+)*) \} from "\.\/([\w-]+\.js)";$/;
const TYPE_IMPORT = /^\/\*\* @typedef \{import\("(\.\.?)\/[\w-]+\.js"\)\.(\w+)\} \2 \*\/$/;
const DECLARATION = /^(export )?(?:const|class|(?:async )?function\*?) (\w+)[ (]/;
const COMMENT = /^\s*(\/\/|\/\*\*(?!.*\*\/.)|\*( |\/|$))/;
/** A line that continues or closes a declaration. */
const CONTINUATION = /^\s+(?!\s|(import|export) )|^[)\]}]+( \{|;)?$/;

/**
 * @typedef {object} Module
 * @property {string} file
 * @property {string} comment The opening comment.
 * @property {{file: string, names: string[], isExport: boolean}[]} links Imports and re-exports.
 * @property {{name: string, isExport: boolean}[]} declarations
 * @property {string[]} publicTypes The lines that import a type from causet.d.ts.
 * @property {string[]} code The other lines, without `export`.
 */

/** @param {string} message @returns {never} */
function fail(message) {
  console.error(`generate.js: ${message}`);
  return process.exit(1);
}

/** @param {URL} file */
function read(file) {
  // Git may check files out with CRLF.
  return readFileSync(file, "utf8").replaceAll("\r\n", "\n");
}

/** @param {string} file */
function parse(file) {
  const lines = read(new URL(file, SOURCES)).split("\n");
  const start = lines.findIndex((line) => !line.startsWith("//"));
  if (start <= 0) fail(`src/${file} must open with a // comment, followed by code`);
  const comment = lines.slice(0, start).join("\n");
  /** @type {Module} */
  const module = { file, comment, links: [], declarations: [], publicTypes: [], code: [] };
  for (let at = start; at < lines.length; at++) {
    if (addLine(module, lines[at])) continue;
    fail(`src/${file}:${at + 1}: unsupported syntax (see the top of generate.js): ${lines[at]}`);
  }
  return module;
}

/**
 * Returns false if the line has a form that cannot be joined safely.
 * @param {Module} module @param {string} source
 */
function addLine(module, source) {
  const line = source.replaceAll('import("../causet.js")', 'import("./causet.js")');
  const [link, type, declaration] = [LINK, TYPE_IMPORT, DECLARATION].map((it) => it.exec(source));
  if (link) {
    const isExport = link[1] === "export";
    module.links.push({ file: link[3], names: link[2].split(", "), isExport });
    return !isExport || module.file === ENTRY;
  }
  if (type) {
    if (type[1] === "..") module.publicTypes.push(line);
    return true;
  }
  if (declaration) module.declarations.push({ name: declaration[2], isExport: !!declaration[1] });
  module.code.push(declaration ? line.replace(/^export /, "") : line);
  // Any other `import()` would name a file that is not beside causet.js.
  if (/\bimport\((?!"\.\.\/causet\.js"\)\.[A-Z])/.test(source)) return false;
  if (line === "" || COMMENT.test(line)) return true;
  // The further lines of a template literal could be mistaken for code.
  const hasOpenTemplate = line.split("`").length % 2 === 0;
  return !hasOpenTemplate && module.file !== ENTRY && (!!declaration || CONTINUATION.test(line));
}

/** Returns all modules in the order in which JavaScript evaluates them, so with the entry last. */
function load() {
  const files = readdirSync(SOURCES).filter((file) => file.endsWith(".js"));
  /** @type {Map<string, Module>} */
  const loaded = new Map();
  /** @param {string} file @param {string[]} importers @returns {Module} */
  const visit = (file, importers) => {
    const chain = [...importers, file];
    if (importers.includes(file)) fail(`import cycle: ${chain.join(" -> ")}`);
    if (!files.includes(file)) fail(`src/${file} does not exist: ${chain.join(" -> ")}`);
    const module = parse(file);
    for (const link of module.links) {
      checkLink(file, link.names, loaded.get(link.file) ?? visit(link.file, chain));
    }
    loaded.set(file, module);
    return module;
  };
  visit(ENTRY, []);
  const unused = files.find((file) => !loaded.has(file));
  if (unused) fail(`no module imports src/${unused}`);
  return [...loaded.values()];
}

/** @param {string} importer @param {string[]} names @param {Module} exporter */
function checkLink(importer, names, { file, declarations }) {
  const missing = names.find((name) => !declarations.some((it) => it.isExport && it.name === name));
  if (missing) fail(`src/${importer} imports ${missing}, which src/${file} does not export`);
}

/** @param {Module[]} modules */
function checkNames(modules) {
  const owners = new Map();
  for (const { file, declarations } of modules) {
    for (const { name } of declarations) {
      if (owners.has(name)) fail(`src/${owners.get(name)} and src/${file} both declare ${name}`);
      if (name in globalThis) fail(`src/${file} declares ${name}, which would hide the global`);
      owners.set(name, file);
    }
  }
}

/**
 * Compiles the code without running it. This finds what the patterns miss, such as `import.meta`
 * or a clash with the second name of a `const`.
 * @param {string} code
 */
function checkSyntax(code) {
  try {
    new Script(`"use strict"; ${code}`);
  } catch (error) {
    fail(`the joined modules do not compile: ${error}`);
  }
}

/** @param {Module} module */
function section({ file, comment, code }) {
  return [RULE, `// src/${file}`, "//", comment, RULE, "", code.join("\n").trim()].join("\n");
}

function generate() {
  const modules = load();
  checkNames(modules);
  const [entry] = modules.splice(-1);
  const code = modules.map(section).join("\n\n");
  checkSyntax(code);
  const types = [...new Set(modules.flatMap((module) => module.publicTypes))].join("\n");
  const names = entry.links.flatMap((link) => (link.isExport ? link.names : [])).sort();
  const exported = ["export {", ...names.map((name) => `  ${name},`), "};"].join("\n");
  return `${[NOTICE, entry.comment, types, code, exported].join("\n\n")}\n`;
}

const options = process.argv.slice(2).join(" ");
if (options === "") writeFileSync(TARGET, generate());
else if (options !== "--check") fail(`usage: ${COMMAND} [--check]`);
else if (read(TARGET) !== generate()) fail(`causet.js is out of date; run \`${COMMAND}\``);
