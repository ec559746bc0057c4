// Reads the type, size and deadline of a Redis key, without its value.

import { fetchRoute } from "./access.js";

/**
 * @typedef {{type: string, parts: number | null, deadline: number | null}} KeyFacts
 *   `deadline` is on the clock of `performance.now()`.
 */

const DATABASE = /^redis\/(\d|1[0-5])\//;
export const DATABASES = 16;

/**
 * Splits a stored key or prefix into its database, which is empty if it has none, and the rest.
 * @param {string} key
 */
export function splitDatabase(key) {
  const [start = "", database = ""] = DATABASE.exec(key) ?? [];
  return { database, name: key.slice(start.length) };
}

/** @param {string} database */
export function databasePrefix(database) {
  return database === "" ? "" : `redis/${database}/`;
}

/**
 * Returns null for a key that is gone.
 * @param {string} key @param {AbortSignal} signal
 * @returns {Promise<KeyFacts | null>}
 */
export async function readFacts(key, signal) {
  const request = JSON.stringify({ keys: [key], parts: [] });
  const { results: [{ result, collection, ttl }] } =
    await fetchRoute("batch/get", "results", signal, request);
  if (result !== "found") return null;
  return {
    type: collection?.type ?? "string",
    parts: collection?.parts ?? null,
    deadline: ttl === undefined ? null : performance.now() + 1000 * ttl,
  };
}
