// The interface of causet.js. All durations are in seconds.

/** A JSON value. An integer beyond `Number.MAX_SAFE_INTEGER` is a `bigint`. */
export type Json = null | boolean | number | bigint | string | Json[] | { [name: string]: Json };

/** Whether a write was applied although its call failed. After "yes", only its response is lost. */
export type Happened = "no" | "maybe" | "yes";

export interface SessionOptions {
  /**
   * The access token, or a function that is asked for it before each request. If the function
   * fails, or a node rejects its token, the last accepted token stands in. `null` means no token.
   */
  token?: string | null | (() => string | null | Promise<string | null>);
  /** The `metadata` of an earlier session, or the `causal-metadata` of one response. */
  metadata?: object | null;
  /** A call that no node has served after this time throws `Unavailable`. The default is 10. */
  deadline?: number;
  /**
   * Serves a call without a write that only a node which is down has, once no node can serve it
   * otherwise. `report.missing` then says so. Conditional writes and watches still wait.
   * Unconditional deletes are forced by default.
   */
  preferAvailable?: boolean;
  /**
   * The path of a PEM file with the certificates to trust instead of those of Node.js. It is read
   * again for each new connection, and then ignored if it is missing or damaged. The constructor
   * throws a `TypeError` for an unusable file, a node without a scheme, and outside Node.js.
   */
  caFile?: string | null;
  /** Sends all requests, so no GET has a body. It cannot be combined with `caFile`. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

/** The waits of a session. The middleware of "causet/web" sets these. */
export interface WaiverOptions {
  /** A call first waits this long for a missing write, but at most half of its deadline. */
  waitForMissing?: number;
  /** The `waivedUntil` of the session that this one continues. */
  waivedUntil?: number;
  /** Once a call has found no node for its whole deadline, others fail at once until one responds. */
  failsFast?: boolean;
}

export interface CallOptions {
  /** Ends the call, which throws the signal's `reason`. An aborted write may have been applied. */
  signal?: AbortSignal;
}

export interface WriteOptions extends CallOptions {
  /**
   * Applies the write only if the key still has this version, and otherwise throws `KeyChanged`.
   * `null` (`ABSENT`) means that the key does not exist. `undefined` means no condition.
   */
  ifUnchanged?: { readonly version: string } | string | null;
  /** Waits about a second for this many replicas to have the write. */
  replicas?: number;
}

export interface DeleteOptions extends WriteOptions {
  /**
   * Makes the delete also win over an earlier write that the replica has not received. A session
   * with `preferAvailable` forces an unconditional delete unless this is false.
   */
  force?: boolean | null;
}

export interface PutOptions extends WriteOptions {
  /** The key expires after this time. Without it, or with `null`, the key does not expire. */
  ttl?: number | null;
}

export interface PatchOptions extends WriteOptions {
  /** The key expires after this time, if the patch creates it. */
  ttl?: number | null;
  /** In place of `ttl`, this sets the deadline in any case, as `touch` does. `null` removes it. */
  expire?: number | null;
  /** The call throws `KeyAbsent` instead of creating the key. In a batch, the status is 404. */
  ifExists?: boolean;
}

export interface IncrementOptions extends PatchOptions {
  /**
   * Names the increment, with 1 to 256 bytes. Increments of a key with the same `id` count once.
   * The key keeps each `id` until it is put, is deleted or expires.
   */
  id?: string | null;
}

export interface PageOptions extends CallOptions {
  prefix?: string;
  /** Lists only the keys that come after this one. */
  after?: string | null;
  /** Lists from the greatest key to the least. */
  reverse?: boolean;
  /** Also fetches the values. The default is false. */
  values?: boolean;
  /** The most keys in one page: 1 to 1,000, which is the default. */
  limit?: number;
}

export interface ListOptions extends PageOptions {
  /** The list ends after this many keys. */
  atMost?: number;
}

export interface WatchOptions extends CallOptions {
  prefix?: string;
  /** Whether each `put` has the value. The default is true. */
  values?: boolean;
  /** Resumes after the event with this cursor. */
  cursor?: string | null;
  /** Is called when the stream has ended, and again whenever reconnecting has failed. */
  onInterrupt?: (cause: CausetError) => void;
}

export interface PrefixOptions extends CallOptions {
  prefix?: string;
}

export interface BatchOptions extends CallOptions {
  /** With false, all writes are attempted, and only those to one key keep their order. */
  ordered?: boolean;
  /** Waits about a second for this many replicas to have the writes; see `report`. */
  replicas?: number;
}

export interface DeletePrefixOptions extends CallOptions {
  /** Works as with `delete`, and concerns only the keys that the replicas list. */
  force?: boolean | null;
  /** Works as with `writeMany`. */
  replicas?: number;
  /** Gets the number of deleted keys so far, after each batch. */
  onProgress?: (deleted: number) => void;
}

/**
 * One write of a batch. It has one of: `value`; `delete` with true, optionally with `force`;
 * `increment`, optionally with `id`; `fields`; `add`, `remove` or both; or only `expire`, which is
 * a touch.
 */
export interface Write extends Pick<PatchOptions, "ttl" | "expire" | "ifExists" | "ifUnchanged"> {
  key: string;
  value?: unknown;
  delete?: boolean;
  force?: boolean | null;
  increment?: number | bigint;
  id?: string | null;
  fields?: object;
  add?: Iterable<string>;
  remove?: Iterable<string>;
}

export interface WriteResult {
  readonly key: string;
  /** That of a single request. A write with 404 found no key, and has not failed. */
  readonly status: number;
  /** The key's version afterwards, also after a failed condition. */
  readonly version: string | null;
  /** The reason, if the write has failed. */
  readonly error: string | null;
  readonly happened: Happened;
  /** The counter after an increment, if the token may read it. */
  readonly value: number | bigint | null;
  /** The node's explanation of `error`, if it gave one. */
  readonly detail: string | null;
  /** This is the `ttl` of `Patched` after a patch or a touch, and otherwise null. */
  readonly ttl: number | null;
}

/** The facts of a response besides its result. A field is null if the response lacked it. */
export interface Report {
  /** The writes without which the call was served. */
  readonly missing: object | null;
  /** The writes that the session had seen and the cluster has lost. They stay in later reports. */
  readonly lost: object | null;
  /** The replicas that have the write, if more than one was requested. */
  readonly replicas: number | null;
  /** The number that was requested, if `replicas` is below it. */
  readonly replicasRequested: number | null;
  /** For a page of a list, whether it is a snapshot. */
  readonly snapshot: boolean | null;
}

export interface Content {
  /** Reading this property throws `Undecodable` if a number in it is beyond ±1.8e308. */
  readonly value: Json;
  /** The value's JSON text, as it was written. */
  readonly text: string;
}

/** The state of a key when it was read. */
export interface Entry extends Content {
  readonly key: string;
  /** Opaque. It can be stored, and serves as `ifUnchanged`. */
  readonly version: string;
  /** The time until the key expires, or null if it does not. */
  readonly ttl: number | null;
}

export interface Written {
  readonly version: string;
  /** False if the write replaced or changed a value. */
  readonly created: boolean;
  /** The number of replicas known to have the write. It may be less than was asked for. */
  readonly replicas: number;
}

/** The result of a patch or a touch. */
export interface Patched extends Written {
  /** The time until the key expires. Null if it does not, or if the token may not read the key. */
  readonly ttl: number | null;
}

/** The state of a counter after an increment, at the replica that took it. */
export interface Incremented extends Patched {
  /** A `bigint` beyond `Number.MAX_SAFE_INTEGER`. Null if the token may not read the key. */
  readonly value: number | bigint | null;
}

/** A listed key. It has `value` and `text` if the list has `values`. */
export interface Item extends Partial<Content> {
  readonly key: string;
}

export interface Page {
  /** A page can be empty and still not be the last. */
  readonly items: Item[];
  /** The `after` of the next page, or null on the last page. */
  readonly after: string | null;
}

/** Discard the copy. All keys follow as `put`. */
export interface ResetEvent {
  readonly type: "reset";
  readonly cursor: string;
}

/** The key exists. The event has `value` and `text` unless the watch has `values: false`. */
export interface PutEvent extends Partial<Content> {
  readonly type: "put";
  readonly key: string;
  readonly version: string;
  readonly cursor: string;
}

/** The key was deleted or has expired. */
export interface DeleteEvent {
  readonly type: "delete";
  readonly key: string;
  readonly version: string;
  readonly cursor: string;
}

/** Every shard has sent all that it had. It repeats about once a second. */
export interface SyncedEvent {
  readonly type: "synced";
  /** The number of owners out of reach. Above 0, the copy may be stale. */
  readonly unreachable: number;
  readonly cursor: string;
}

export type WatchEvent = ResetEvent | PutEvent | DeleteEvent | SyncedEvent;

/** The events of a watch. Leaving a `for await` loop closes it. */
export interface Watch extends AsyncIterableIterator<WatchEvent> {
  /** The position after the last event that was returned, or else the initial cursor. */
  readonly cursor: string | null;
  /** Closes the connection and ends the iteration, also while it waits for an event. */
  close(): void;
}

/**
 * A read-only copy of the keys with a prefix, which a watch keeps current until `close`. While the
 * nodes deny access, and after an error has ended the watch, every read throws that error.
 */
export interface Mirror {
  /** True if the node has reported in the last 3 s that it has sent all and reaches every owner. */
  readonly isCurrent: boolean;
  readonly size: number;
  has(key: string): boolean;
  /** Returns undefined if the copy lacks the key. The value must not be modified. */
  get(key: string): Json | undefined;
  snapshot(): Map<string, Json>;
  /** Waits until the condition holds, checking after each event. Returns false once closed. */
  waitFor(condition: (mirror: Mirror) => unknown, options?: CallOptions): Promise<boolean>;
  close(): void;
}

/** The `ifUnchanged` of a key that does not exist. It is what `get` returns for such a key. */
export const ABSENT: null;

/** JSON text that `put` sends as it is, as the value or as a part of it. */
export class RawJson {
  /** Throws a `SyntaxError` unless the text is one JSON value. */
  constructor(text: string);
  readonly text: string;
}

/**
 * Reads and writes keys, and never sees a state older than one that it has seen, at any node.
 * Calls may overlap; beyond 32 they wait for their turn. A session needs no closing.
 *
 * A failed call throws a `CausetError`. A bad argument, such as an unknown option, is a `TypeError`
 * or a `RangeError`.
 */
export class Session {
  /**
   * A node is a URL, which may have a path prefix, or `HOST:PORT`. That means HTTPS for another
   * machine if there is a token, and otherwise HTTP.
   */
  constructor(nodes: string | URL | Iterable<string | URL>, options?: SessionOptions);
  /** A copy of what the session has seen: a list of `causal-metadata` values. */
  get metadata(): object[];
  /** The facts of the latest response besides its result. */
  get report(): Report;
  /** True once a call has been served without a write that is missing or lost. */
  get mayBeStale(): boolean;
  /** True once a write of this session, or of one that it has merged, has succeeded. */
  get hasWritten(): boolean;
  /** The session has stopped waiting for missing writes up to this timestamp. */
  get waivedUntil(): number;
  /** The option of the same name, for later calls. */
  preferAvailable: boolean;
  /** Returns null if the key does not exist. */
  get(key: string, options?: CallOptions): Promise<Entry | null>;
  /**
   * Sets a key to a JSON value or a `RawJson`. A value that JSON would change, such as `NaN`,
   * `undefined` or a `Map`, is a `TypeError`.
   *
   * Without `ifUnchanged`, a write whose response is lost is repeated, and may be applied twice.
   */
  put(key: string, value: unknown, options?: PutOptions): Promise<Written>;
  /** Returns whether the key existed. */
  delete(key: string, options?: DeleteOptions): Promise<boolean>;
  /**
   * Makes a key of any type expire after `ttl`, or never if `ttl` is null. The result is null if
   * the key does not exist.
   */
  touch(key: string, ttl: number | null, options?: WriteOptions): Promise<Patched | null>;
  /**
   * Adds to a counter, which is 0 if the key does not exist. Concurrent increments add up, at any
   * replicas. The amount is a safe integer, or a `bigint` of 64 bits.
   *
   * Without `id`, an attempt whose outcome is unknown is not repeated, and throws `Unavailable`.
   */
  increment(key: string, amount: number | bigint, options?: IncrementOptions): Promise<Incremented>;
  /** Sets top-level fields of an object; `null` removes one. For each, the latest write wins. */
  updateFields(key: string, fields: object, options?: PatchOptions): Promise<Patched>;
  /** Adds members to a set, which reads as a sorted array. For each, the latest write wins. */
  add(key: string, members: Iterable<string>, options?: PatchOptions): Promise<Patched>;
  /** Removes members from a set. An absent member is no failure. */
  remove(key: string, members: Iterable<string>, options?: PatchOptions): Promise<Patched>;
  /** Lists keys in the order of their UTF-8 bytes. It fetches one page at a time. */
  list(options?: ListOptions): AsyncIterableIterator<Item>;
  listPage(options?: PageOptions): Promise<Page>;
  /**
   * Follows the keys of a prefix: first their present state, then their changes. The first
   * iteration connects, and fails like any other call. Afterwards the watch reconnects by itself.
   * The session depends on the write of each event that the watch has returned. If the nodes lack
   * such a write for 10 s, the iteration throws `Unsatisfied`.
   */
  watch(options?: WatchOptions): Watch;
  /** Reads up to 1,000 keys as a snapshot, which shows no effect without its causes among them. */
  getMany(keys: Iterable<string>, options?: CallOptions): Promise<Map<string, Entry | null>>;
  /**
   * Makes up to 100 writes in one request, or 1,000 if they are not `ordered`. They are not atomic.
   * Each depends on the one before. The first failure ends the batch, and throws `Incomplete`.
   * Writes that a shard has not served are sent again until the deadline. A write that may have
   * been applied is not, if it has a condition or is an increment without `id`.
   */
  writeMany(writes: Iterable<Write>, options?: BatchOptions): Promise<WriteResult[]>;
  /** Returns the number of keys with a prefix. */
  count(options?: PrefixOptions): Promise<number>;
  /**
   * Deletes the keys with a prefix, and returns their number. Keys written meanwhile may remain.
   * If the replicas lack a write that the session has seen, it deletes the keys that they have, and
   * throws `Unsatisfied`.
   */
  deletePrefix(prefix: string, options?: DeletePrefixOptions): Promise<number>;
  /** Returns a copy of the keys of a prefix, once it is complete. */
  mirror(options?: PrefixOptions): Promise<Mirror>;
  /** Returns what the session has seen as text, for `restore` in any client library. */
  save(): string;
  /** Adds what a saved session had seen. */
  restore(saved: string): void;
  /** Adds what another session has seen so far. */
  merge(other: Session): void;
  /** Returns a session that has seen nothing, with the same nodes and options. */
  another(options?: WaiverOptions): Session;
}

/** A call has failed. */
export class CausetError extends Error {
  constructor(message: string, facts?: { status?: number | null; detail?: string; happened?: Happened });
  /** The HTTP status, or null if there was no response. */
  readonly status: number | null;
  /** The `detail` of the response. It may be empty. */
  readonly detail: string;
  readonly happened: Happened;
}

/** The key does not have the version in `ifUnchanged`. Nothing was applied. */
export class KeyChanged extends CausetError {
  constructor(key: string, entry: Entry | null, version: string);
  readonly key: string;
  /** The present state. It is null if the key does not exist, or the token may not read it. */
  readonly entry: Entry | null;
  /** The `ifUnchanged` for the next attempt. */
  readonly version: string;
}

/** A node refused the request, as every node would. After 429 or 507, no other node served it. */
export class Refused extends CausetError {
  constructor(asked: string, reason: string, facts: { status: number; detail: string; happened: Happened });
  /** The `error` of the response. */
  readonly reason: string;
  /** True if only a proxy or another server has answered, until the deadline. */
  readonly isForeign: boolean;
}

/** A node rejected the token (401), or does not allow the request (403), and no other served it. */
export class Denied extends Refused {}

/** The key cannot take the patch. The session depends on the key's state, as after a read. */
export class PatchRejected extends Refused {}

/** The key's value is not the integer, object or array of strings that the patch needs. */
export class WrongType extends PatchRejected {}

/** The increment would take the counter beyond 64 bits. */
export class Overflow extends PatchRejected {}

/** The key would exceed 8 MiB. */
export class KeyFull extends PatchRejected {}

/** The key does not exist, and the patch has `ifExists`. */
export class KeyAbsent extends PatchRejected {}

/** Some nodes run a release without this kind of write, or were down at its first use. */
export class NeedsUpgrade extends CausetError {
  constructor(nodes: string[], facts: { status: number; happened: Happened });
  /** The nodes that the cluster names, as `IP:PORT`. */
  readonly nodes: string[];
}

/** A node's certificate is not trusted, and no other node served the call. Not in browsers. */
export class TlsError extends CausetError {}

/** No node served the call in time, or a write that is never repeated is in doubt: see `happened`. */
export class Unavailable extends CausetError {}

/** Nodes respond, but lack a write that the session depends on. Its `name` is "Unavailable". */
export class Unsatisfied extends Unavailable {}

/** Some writes of a batch have failed. Others may have been applied. */
export class Incomplete extends CausetError {
  constructor(results: WriteResult[]);
  /** One for each write that was attempted, in order. */
  readonly results: WriteResult[];
}

/** A value has a number that JavaScript cannot represent. Its `text` is still available. */
export class Undecodable extends CausetError {
  constructor(key: string, reason: string);
  readonly key: string;
}
