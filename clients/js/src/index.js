// The JavaScript client of causet, a causally consistent, replicated key-value store.
//
// It has no dependencies, and runs in browsers and Node.js 20. causet.d.ts documents the
// interface. A call passes through these modules:
//
//   session, watch     the interface; also mirror
//   context            the metadata that a session has seen
//   cluster            one call at all nodes
//   attempt            one call at one node, with proof that metadata arrived
//   peer               one request to one node
//   transport          `fetch`, or the modules of Node.js
//
// "Token" alone means a metadata token: the JSON text of one `causal-metadata`. All times are in
// seconds.
//
// SPDX-License-Identifier: MIT OR Apache-2.0

export { CausetError, Denied, Incomplete, KeyChanged, Refused } from "./errors.js";
export { TlsError, Unavailable, Undecodable, Unsatisfied } from "./errors.js";
export { KeyAbsent, KeyFull, NeedsUpgrade, Overflow, PatchRejected, WrongType } from "./errors.js";
export { RawJson } from "./json.js";
export { ABSENT, Session } from "./session.js";
