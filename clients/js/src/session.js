// The interface: a session's reads, writes, lists and watches, and the metadata that orders them.

import { Needed } from "./attempt.js";
import { Cluster } from "./cluster.js";
import { KeyChanged } from "./errors.js";
import { decode, encode, isObject, parseObject, parts } from "./json.js";
import { tokenOf, wellFormed, withContent } from "./json.js";
import { Watch } from "./watch.js";

/** @typedef {import("../causet.js").Entry} Entry */
/** @typedef {import("./answer.js").Answer} Answer */
/** @typedef {import("./attempt.js").Learn} Learn */
/** @typedef {import("./attempt.js").Operation} Operation */

const PAGE_MAX_KEYS = 1000;

export const ABSENT = null;

/** @param {string} key */
function keyPath(key) {
  if (!wellFormed(key, "a key")) throw new TypeError("a key has at least one character");
  // A URL parser resolves these as path segments, even if they are percent-encoded.
  if (key === "." || key === "..") {
    throw new TypeError(`fetch cannot address the key "${key}"; use the CLI or another client`);
  }
  return `/kvs/${encodeURIComponent(key)}`;
}

/** @param {import("../causet.js").DeleteOptions["ifUnchanged"]} known */
function conditionField(known) {
  if (known === undefined) return "";
  if (known === ABSENT) return '"if-unchanged":null,';
  const version = typeof known === "string" ? known : known.version;
  if (!parseObject(version)) throw new TypeError("ifUnchanged is an entry, a version or null");
  return `"if-unchanged":${version},`;
}

/** @param {string} key @param {Answer} answer @returns {Entry | null} */
function entryOf(key, { texts, members, token }) {
  const text = texts.get("value");
  return text ? withContent({ key, version: token, ttl: members.ttl ?? null }, text) : null;
}

/**
 * Returns the tokens of one `causal-metadata`, or of a list of them.
 * @param {unknown} metadata
 */
function tokensOf(metadata) {
  const list = Array.isArray(metadata) ? metadata : [metadata];
  if (!list.every(isObject)) throw new TypeError("metadata is an object or a list of objects");
  return list.map(tokenOf);
}

export class Session {
  #cluster;
  /**
   * There is more than one token after calls that overlapped, events of a watch, and merges. A
   * response replaces only the tokens that its own request is proven to have carried.
   * @type {Set<string>}
   */
  #seen = new Set();
  /** @type {Learn} */
  #learn = (added, covered = []) => {
    for (const token of covered) this.#seen.delete(token);
    for (const token of added) this.#seen.add(token);
  };

  /**
   * @param {string | URL | Iterable<string | URL> | Cluster} nodes
   * @param {import("../causet.js").SessionOptions} options
   */
  constructor(nodes, options = {}) {
    const list = typeof nodes === "string" || nodes instanceof URL ? [nodes] : nodes;
    this.#cluster = list instanceof Cluster ? list : new Cluster(list, options);
    this.#learn(tokensOf(options.metadata ?? []));
  }

  /** @returns {object[]} */
  get metadata() {
    return JSON.parse(this.save());
  }

  /** @param {string} key @param {import("../causet.js").CallOptions} options */
  async get(key, { signal } = {}) {
    return entryOf(key, await this.#ask({ method: "GET", path: keyPath(key) }, signal));
  }

  /**
   * @param {string} key @param {unknown} value
   * @param {import("../causet.js").PutOptions} options
   */
  async put(key, value, options = {}) {
    const { ttl = null, replicas } = options;
    if (replicas !== undefined && !(Number.isSafeInteger(replicas) && replicas > 0)) {
      throw new RangeError(`replicas is an integer above 0, not ${replicas}`);
    }
    const fields = `"value":${encode(value)},${ttl === null ? "" : `"ttl":${encode(ttl, "ttl")},`}`;
    const answer = await this.#write(key, { method: "PUT", fields, replicas }, options);
    const count = Number(answer.members.replicas ?? 1);
    return { version: answer.token, created: answer.status === 201, replicas: count };
  }

  /** @param {string} key @param {import("../causet.js").DeleteOptions} options */
  async delete(key, options = {}) {
    return (await this.#write(key, { method: "DELETE", fields: "" }, options)).status === 200;
  }

  /** @param {import("../causet.js").ListOptions} options */
  async *list(options = {}) {
    let { after } = checkedOptions(options);
    do {
      const page = await this.listPage({ ...options, after });
      yield* page.items;
      after = page.after;
    } while (after !== null);
  }

  /**
   * @param {import("../causet.js").ListOptions} options
   * @returns {Promise<import("../causet.js").Page>}
   */
  async listPage(options = {}) {
    const { prefix = "", after, values, limit = PAGE_MAX_KEYS, signal } = checkedOptions(options);
    const query = Object.entries({ prefix, limit: `${limit}`, values: `${Boolean(values)}` });
    if (after) query.push(["after", after]);
    const pairs = query.map(([name, it]) => `${name}=${encodeURIComponent(wellFormed(it, name))}`);
    const answer = await this.#ask({ method: "GET", path: `/kvs?${pairs.join("&")}` }, signal);
    const texts = parts(answer.texts.get("values") ?? "[]");
    const item = (/** @type {string} */ key, /** @type {number} */ at) =>
      values ? withContent({ key }, texts[at]) : { key };
    return { items: answer.members.keys.map(item), after: answer.members.after ?? null };
  }

  /**
   * @param {import("../causet.js").WatchOptions} options
   * @returns {import("../causet.js").Watch}
   */
  watch(options = {}) {
    return new Watch(this.#cluster, new Needed(this.#seen, this.#learn), checkedOptions(options));
  }

  save() {
    return `[${[...this.#seen].sort()}]`;
  }

  /** @param {string} saved */
  restore(saved) {
    try {
      JSON.parse(saved);
      this.#learn(tokensOf(decode(saved.trim())));
    } catch {
      throw new TypeError("a saved session is a text that `save` has returned");
    }
  }

  /** @param {import("../causet.js").Session} other */
  merge(other) {
    this.restore(other.save());
  }

  /** @returns {import("../causet.js").Session} */
  another() {
    return new Session(this.#cluster);
  }

  /** @param {Operation} operation @param {AbortSignal | undefined} signal */
  #ask(operation, signal) {
    return this.#cluster.ask(operation, new Needed(this.#seen, this.#learn), signal);
  }

  /**
   * @param {string} key
   * @param {{method: string, fields: string, replicas?: number}} write
   * @param {import("../causet.js").DeleteOptions} options
   */
  async #write(key, write, { ifUnchanged, signal }) {
    const [path, condition] = [keyPath(key), conditionField(ifUnchanged)];
    const operation = { ...write, path, fields: write.fields + condition, once: condition !== "" };
    const answer = await this.#ask(operation, signal);
    if (answer.status === 409) throw new KeyChanged(key, entryOf(key, answer), answer.token);
    return answer;
  }
}

/**
 * Refuses a bare prefix, which would be read as no options and select every key.
 * @template T
 * @param {T} options
 */
function checkedOptions(options) {
  if (typeof options !== "object") throw new TypeError("the argument is an object: { prefix }");
  return options;
}
