// Recognizes the sorted sets of the Redis port, and the summaries of its very large collections.

import { plural } from "./format.js";

const SCORE_MARKER = "$z:";
const SCORE = /^[-+]?((\d+\.?\d*|\.\d+)(e[-+]?\d+)?|inf|infinity)$/i;
const TYPES = new Map([["hash", "hash"], ["set", "set"], ["zset", "sorted set"], ["list", "list"],
  ["stream", "stream"]]);
const PARTS = new Map([["hash", "field"], ["list", "element"], ["stream", "element"]]);

/** @typedef {{member: string, score: string}} Scored */

/**
 * Returns the members of a sorted set in any order, or null for any other value.
 * @param {string} key @param {string} json
 * @returns {Scored[] | null}
 */
export function scoredMembers(key, json) {
  if (!key.startsWith("redis/") || !/^\{\s*"\$z:/.test(json)) return null;
  const fields = Object.entries(JSON.parse(json));
  const isSortedSet = fields.every(([name, score]) =>
    name.startsWith(SCORE_MARKER) && typeof score === "string" && SCORE.test(score));
  if (!isSortedSet) return null;
  return fields.map(([name, score]) => ({ member: name.slice(SCORE_MARKER.length), score }));
}

/**
 * Sorts by score, and equal scores by member.
 * @param {Scored[]} members
 */
export function inScoreOrder(members) {
  return members
    .map((it) => ({ ...it, rank: Number(it.score.replace(/inf.*/i, "Infinity")) }))
    .sort((a, b) => a.rank - b.rank || (a.member < b.member ? -1 : 1));
}

/**
 * Describes a sorted set, or the summary that a list has in place of a very large collection.
 * @param {string} key @param {string} json
 * @returns {{type: string, size: string} | null}
 */
export function describeCollection(key, json) {
  const members = scoredMembers(key, json);
  if (members) return { type: "sorted set", size: plural(members.length, "member") };
  if (!key.startsWith("redis/") || !json.startsWith('{"$summary":')) return null;
  const summary = JSON.parse(json).$summary;
  const type = TYPES.get(summary?.type);
  if (!type || !Number.isInteger(summary.parts)) return null;
  return { type, size: plural(summary.parts, PARTS.get(type) ?? "member") };
}
