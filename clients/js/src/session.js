// The interface: a session's reads, writes, lists and watches, and the metadata that orders them.

import { BATCH_GET, Needed, isRead } from "./attempt.js";
import { conditionField, encodeWrite, entriesOf, resultsOf, valueField } from "./batch.js";
import { BatchProgress } from "./batch-progress.js";
import { expireField, forceField, patchOptionFields, statusOf, ttlField } from "./batch.js";
import { Cluster } from "./cluster.js";
import { Context } from "./context.js";
import { CausetError, KeyChanged, Unsatisfied } from "./errors.js";
import { decode, isObject, parts } from "./json.js";
import { tokenOf, wellFormed, withContent } from "./json.js";
import { Mirror } from "./mirror.js";
import { checkedOptions } from "./options.js";
import { incrementFields, mayCountTwice, memberFields, objectFields } from "./patch.js";
import { now, sleep } from "./time.js";
import { Turnstile } from "./turnstile.js";
import { Waiver } from "./waiver.js";
import { Watch } from "./watch.js";

/** @typedef {import("../causet.js").Entry} Entry */
/** @typedef {import("./answer.js").Answer} Answer */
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

/** @param {string} key @param {Answer} answer @returns {Entry | null} */
function entryOf(key, { texts, members, token }) {
  const text = texts.get("value");
  return text ? withContent({ key, version: token, ttl: members.ttl ?? null }, text) : null;
}

/** @param {Answer} answer @returns {import("../causet.js").Written} */
function writtenOf({ token, status, members }) {
  return { version: token, created: status === 201, replicas: Number(members.replicas ?? 1) };
}

/** @param {Answer} answer @returns {import("../causet.js").Patched} */
function patchedOf(answer) {
  return { ...writtenOf(answer), ttl: answer.members.ttl ?? null };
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
  #context = new Context();
  #turnstile = new Turnstile();
  #waitForMissing = 0;
  #failsFast = false;

  /**
   * @param {string | URL | Iterable<string | URL> | Cluster} nodes
   * @param {import("../causet.js").SessionOptions} options
   */
  constructor(nodes, options = {}) {
    checkedOptions("Session", options);
    const list = typeof nodes === "string" || nodes instanceof URL ? [nodes] : nodes;
    this.#cluster = list instanceof Cluster ? list : new Cluster(list, options);
    this.preferAvailable = options.preferAvailable ?? false;
    this.#add(options.metadata ?? []);
  }

  get report() {
    return this.#context.report;
  }

  get mayBeStale() {
    return this.#context.hasWaived || this.report.lost !== null;
  }

  get hasWritten() {
    return this.#context.hasWritten;
  }

  get waivedUntil() {
    return this.#context.waivedUntil;
  }

  /** @returns {object[]} */
  get metadata() {
    return JSON.parse(this.save());
  }

  /** @param {string} key @param {import("../causet.js").CallOptions} options */
  async get(key, options = {}) {
    const { signal } = checkedOptions("get", options);
    return entryOf(key, await this.#ask({ method: "GET", path: keyPath(key) }, signal));
  }

  /**
   * @param {string} key @param {unknown} value
   * @param {import("../causet.js").PutOptions} options
   */
  async put(key, value, options = {}) {
    checkedOptions("put", options);
    const fields = valueField(value) + ttlField(options.ttl);
    return writtenOf(await this.#write(key, { method: "PUT", fields }, options));
  }

  /**
   * @param {string} key @param {number | null} ttl
   * @param {import("../causet.js").WriteOptions} options
   */
  async touch(key, ttl, options = {}) {
    checkedOptions("touch", options);
    const answer = await this.#write(key, { method: "PATCH", fields: expireField(ttl) }, options);
    return answer.status === 404 ? null : patchedOf(answer);
  }

  /**
   * @param {string} key @param {number | bigint} amount
   * @param {import("../causet.js").IncrementOptions} options
   */
  async increment(key, amount, options = {}) {
    checkedOptions("increment", options);
    const fields = incrementFields(amount, options.id) + patchOptionFields(options);
    const once = mayCountTwice({ increment: amount, id: options.id });
    const answer = await this.#write(key, { method: "PATCH", fields, once }, options);
    const text = answer.texts.get("value");
    const value = text ? /** @type {number | bigint} */ (decode(text)) : null;
    return { ...patchedOf(answer), value };
  }

  /**
   * @param {string} key @param {object} fields
   * @param {import("../causet.js").PatchOptions} options
   */
  async updateFields(key, fields, options = {}) {
    checkedOptions("updateFields", options);
    return this.#patch(key, objectFields(fields), options);
  }

  /**
   * @param {string} key @param {Iterable<string>} members
   * @param {import("../causet.js").PatchOptions} options
   */
  async add(key, members, options = {}) {
    checkedOptions("add", options);
    return this.#patch(key, memberFields("add", members), options);
  }

  /**
   * @param {string} key @param {Iterable<string>} members
   * @param {import("../causet.js").PatchOptions} options
   */
  async remove(key, members, options = {}) {
    checkedOptions("remove", options);
    return this.#patch(key, memberFields("remove", members), options);
  }

  /** @param {string} key @param {import("../causet.js").DeleteOptions} options */
  async delete(key, options = {}) {
    checkedOptions("delete", options);
    const write = this.#forcesByDefault(options)
      ? { method: "DELETE", fields: forceField(true), unforced: "" }
      : { method: "DELETE", fields: forceField(options.force) };
    const { status, members } = await this.#write(key, write, options);
    return statusOf(status, members) === 200;
  }

  /** @param {Iterable<string>} keys @param {import("../causet.js").CallOptions} options */
  async getMany(keys, options = {}) {
    const { signal } = checkedOptions("getMany", options);
    if (typeof keys === "string") throw new TypeError("the keys are an array, not a string");
    const fields = `"keys":${JSON.stringify([...keys].map((key) => wellFormed(key, "a key")))},`;
    return entriesOf(await this.#ask({ method: "POST", path: BATCH_GET, fields }, signal));
  }

  /**
   * @param {Iterable<import("../causet.js").Write>} writes
   * @param {import("../causet.js").BatchOptions} options
   */
  async writeMany(writes, options = {}) {
    const { ordered = true, replicas, signal } = checkedOptions("writeMany", options);
    const [list, began] = [[...writes], now()];
    // A write's members may be an iterator, which can be read only once.
    const items = list.map(encodeWrite);
    const progress = new BatchProgress(list, Boolean(ordered));
    const send = async (/** @type {number[]} */ indexes) => {
      const part = indexes.map((at) => list[at]);
      const body = this.#batchBody(part, indexes.map((at) => items[at]), Boolean(ordered));
      const isConditional = part.some((write) => write.ifUnchanged !== undefined);
      const once = isConditional || part.some(mayCountTwice);
      const operation = { method: "POST", path: "/batch/write", ...body, once, replicas };
      const answer = await this.#ask({ ...operation, isConditional }, signal, began);
      progress.record(indexes, resultsOf(answer));
    };
    await send([...list.keys()]);
    const nextRound = () => progress.nextRound(began + this.#cluster.deadline - now());
    for (let round = nextRound(); round; round = nextRound()) {
      const [{ pending, pause }, earlier] = [round, this.report];
      await sleep(pause, signal);
      await send(pending).catch((error) => {
        if (!(error instanceof CausetError)) throw error;
        progress.abandon(pending, error);
      });
      this.#context.reportFewestReplicas(earlier);
    }
    return progress.finish();
  }

  /** @param {import("../causet.js").PrefixOptions} options */
  async count(options = {}) {
    const { prefix = "", signal } = checkedOptions("count", options);
    let [total, after] = [0, ""];
    do {
      const { members } = await this.#list({ prefix, after, count: "true" }, signal);
      [total, after] = [total + members.count, members.after];
    } while (after);
    return total;
  }

  /** @param {string} prefix @param {import("../causet.js").DeletePrefixOptions} options */
  async deletePrefix(prefix, options = {}) {
    const { force, onProgress, replicas, signal } = checkedOptions("deletePrefix", options);
    if (!wellFormed(prefix, "the prefix")) throw new TypeError("the prefix is empty");
    let [deleted, after, isPartial] = [0, "", false];
    do {
      const query = { prefix, limit: `${PAGE_MAX_KEYS}`, values: "false", after };
      const { members } = await this.#list(query, signal);
      after = members.after ?? "";
      isPartial ||= "missing" in members;
      if (members.keys.length === 0) continue;
      const deletes = Array.from(members.keys, (key) => ({ key, delete: true, force }));
      const results = await this.writeMany(deletes, { ordered: false, replicas, signal });
      deleted += results.filter(({ status }) => status === 200).length;
      onProgress?.(deleted);
    } while (after);
    if (!isPartial) return deleted;
    const outcome = `${deleted} keys were deleted, and others may return`;
    const message = `the replicas lack a write of this session; ${outcome}`;
    throw new Unsatisfied(message, { happened: "maybe" });
  }

  /** @param {import("../causet.js").ListOptions} options */
  async *list(options = {}) {
    const { atMost = Infinity, limit = PAGE_MAX_KEYS, ...page } = checkedOptions("list", options);
    for (let left = atMost; left > 0; ) {
      const { items, after } = await this.listPage({ ...page, limit: limit > left ? left : limit });
      yield* items;
      if (after === null) return;
      [left, page.after] = [left - items.length, after];
    }
  }

  /**
   * @param {import("../causet.js").PageOptions} options
   * @returns {Promise<import("../causet.js").Page>}
   */
  async listPage(options = {}) {
    checkedOptions("listPage", options);
    const { prefix = "", after, values, limit = PAGE_MAX_KEYS, signal } = options;
    const query = { prefix, limit: `${limit}`, values: `${Boolean(values)}`, after: after ?? "" };
    const answer = await this.#list({ ...query, reverse: options.reverse ? "true" : "" }, signal);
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
    return new Watch(this.#cluster, this.#needed(), checkedOptions("watch", options));
  }

  /**
   * @param {import("../causet.js").PrefixOptions} options
   * @returns {Promise<import("../causet.js").Mirror>}
   */
  async mirror(options = {}) {
    const { prefix, signal } = checkedOptions("mirror", options);
    const needed = this.#needed();
    return Mirror.start((recover) => new Watch(this.#cluster, needed, { prefix, signal }, recover));
  }

  save() {
    return `[${this.#context.tokens.sort()}]`;
  }

  /** @param {string} saved */
  restore(saved) {
    try {
      JSON.parse(saved);
      this.#add(decode(saved.trim()));
    } catch {
      throw new TypeError("a saved session is a text that `save` has returned");
    }
  }

  /** @param {import("../causet.js").Session} other */
  merge(other) {
    this.restore(other.save());
    this.#context.hasWritten ||= other.hasWritten;
  }

  /**
   * @param {import("../causet.js").WaiverOptions} options
   * @returns {import("../causet.js").Session}
   */
  another(options = {}) {
    const { waitForMissing, waivedUntil = 0, failsFast } = checkedOptions("another", options);
    const session = new Session(this.#cluster, { preferAvailable: this.preferAvailable });
    session.#waitForMissing = waitForMissing ?? this.#waitForMissing;
    session.#failsFast = failsFast ?? this.#failsFast;
    session.#context.waivedUntil = waivedUntil;
    return session;
  }

  /**
   * Leaves out the empty parameters, apart from the prefix.
   * @param {Record<string, string>} query @param {AbortSignal | undefined} signal
   */
  #list(query, signal) {
    const given = Object.entries(query).filter(([name, it]) => it !== "" || name === "prefix");
    const pairs = given.map(([name, it]) => `${name}=${encodeURIComponent(wellFormed(it, name))}`);
    return this.#ask({ method: "GET", path: `/kvs?${pairs.join("&")}` }, signal);
  }

  /** @param {unknown} metadata */
  #add(metadata) {
    for (const token of tokensOf(metadata)) this.#context.add(token);
  }

  /** @param {import("../causet.js").DeleteOptions} options */
  #forcesByDefault({ force = null, ifUnchanged }) {
    return this.preferAvailable && force === null && ifUnchanged === undefined;
  }

  /**
   * @param {import("../causet.js").Write[]} writes @param {string[]} given Their JSON.
   * @param {boolean} ordered
   */
  #batchBody(writes, given, ordered) {
    const fieldsOf = (/** @type {string[]} */ items) => `"writes":[${items}],"ordered":${ordered},`;
    const forces = writes.map((write) => write.delete && this.#forcesByDefault(write));
    if (!forces.some(Boolean)) return { fields: fieldsOf(given) };
    const forced = given.map((it, at) => `{${forceField(forces[at])}${it.slice(1)}`);
    return { fields: fieldsOf(forced), unforced: fieldsOf(given) };
  }

  #needed() {
    return new Needed(this.#context.tokens, this.#context);
  }

  /** @param {Operation} operation @param {AbortSignal | undefined} signal */
  async #ask(operation, signal, began = now()) {
    const [needed, options] = [this.#needed(), { signal, began, failsFast: this.#failsFast }];
    // The wait leaves half of the deadline for the call itself.
    const wait = Math.min(this.#waitForMissing, this.#cluster.deadline / 2);
    const mayWaive = this.preferAvailable && !operation.isConditional;
    const asked = { ...operation, waiver: mayWaive ? new Waiver(this.#context, wait) : undefined };
    const ask = () => this.#cluster.ask(asked, needed, options);
    const answer = await this.#turnstile.run(ask, signal);
    this.#context.hasWritten ||= answer.status < 300 && !isRead(operation);
    return answer;
  }

  /**
   * @param {string} key @param {string} change
   * @param {import("../causet.js").PatchOptions} options
   */
  async #patch(key, change, options) {
    const fields = change + patchOptionFields(options);
    return patchedOf(await this.#write(key, { method: "PATCH", fields }, options));
  }

  /**
   * @param {string} key
   * @param {{method: string, fields: string, once?: boolean, unforced?: string}} write
   * @param {import("../causet.js").PatchOptions} options
   */
  async #write(key, write, { ifUnchanged, ifExists, replicas, signal }) {
    const [path, condition] = [keyPath(key), conditionField(ifUnchanged)];
    const isConditional = condition !== "";
    const fields = write.fields + condition;
    const once = write.once || isConditional;
    const operation = { ...write, path, fields, once, isConditional, ifExists, replicas };
    const answer = await this.#ask(operation, signal);
    if (answer.status === 409) throw new KeyChanged(key, entryOf(key, answer), answer.token);
    return answer;
  }
}
