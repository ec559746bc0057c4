// Runs the scripts that tests/support/client_cases/ makes from the shared cases, and prints their
// outcomes as JSON.
//
//   node driver.js unchanged|patient|scripted SCRIPTS.json

import { readFileSync, writeFileSync } from "node:fs";

import * as unchanged from "causet";

import { patientClient } from "./client.js";
import { ScriptedNetwork } from "./scripted-network.js";

const [mode, path] = process.argv.slice(2);
const network = mode === "scripted" ? new ScriptedNetwork() : null;
const { ABSENT, CausetError, KeyChanged, Session, Undecodable, Unsatisfied } =
  network?.client ?? (mode === "patient" ? patientClient() : unchanged);

const KINDS = {
  Denied: "denied",
  KeyAbsent: "key_absent",
  KeyFull: "key_full",
  NeedsUpgrade: "needs_upgrade",
  Overflow: "overflow",
  TlsError: "tls",
  WrongType: "wrong_type",
};

const digits = ({ value }) => (value === null ? null : String(value));

const hours = (key) => key && { hours: key.ttl === null ? null : Math.round(key.ttl / 3600) };

function patchOptions(given = {}) {
  if (typeof given === "string") return { id: given };
  const { if_exists: ifExists, ...others } = given;
  return { ...others, ifExists };
}

function batched(prefix, [name, end, value, given]) {
  const key = prefix + end;
  if (name === "delete") return { key, delete: true, force: value };
  if (name === "touch") return { key, expire: value };
  if (name === "increment") return { key, increment: BigInt(value), ...patchOptions(given) };
  return { key, [name === "update_fields" ? "fields" : name]: value, ...patchOptions(given) };
}

async function putMany(session, prefix, ends, options) {
  const writes = ends.map((end) => ({ key: prefix + end, value: end, ...options }));
  return (await session.writeMany(writes)).map((result) => result.status);
}

const CALLS = {
  get: async (session, key) => (await session.get(key))?.value,
  put: async (session, key, value) => void (await session.put(key, value)),
  put_if_absent: async (session, key, value) =>
    void (await session.put(key, value, { ifUnchanged: ABSENT })),
  get_ttl: async (session, key) => hours(await session.get(key)),
  touch: async (session, key, ttl) => hours(await session.touch(key, ttl)),
  delete: (session, key, force) => session.delete(key, { force }),
  delete_if_absent: (session, key) => session.delete(key, { ifUnchanged: ABSENT }),
  put_to_two: async (session, key, value) =>
    (await session.put(key, value, { replicas: 2 })).replicas,
  write_file: (_, path, text) => writeFileSync(path, text),
  sleep: (_, ms) => network.clock.sleep(Number(ms)),
  put_many: putMany,
  put_many_if_absent: (...operands) => putMany(...operands, { ifUnchanged: ABSENT }),
  count: (session, prefix) => session.count({ prefix }),
  delete_prefix: (session, prefix, force) => session.deletePrefix(prefix, { force }),
  increment: async (session, key, amount, given) =>
    digits(await session.increment(key, BigInt(amount), patchOptions(given))),
  update_fields: async (session, key, fields, given) =>
    void (await session.updateFields(key, fields, patchOptions(given))),
  add: async (session, key, members, given) =>
    void (await session.add(key, members, patchOptions(given))),
  remove: async (session, key, members, given) =>
    void (await session.remove(key, members, patchOptions(given))),

  async increment_if_absent(session, key, amount, given) {
    const options = { ...patchOptions(given), ifUnchanged: ABSENT };
    return digits(await session.increment(key, BigInt(amount), options));
  },

  async patch_many(session, prefix, calls) {
    const results = await session.writeMany(calls.map((call) => batched(prefix, call)));
    return results.map((result) => [result.status, digits(result)]);
  },

  async get_many(session, prefix, ends) {
    const entries = await session.getMany(ends.map((end) => prefix + end));
    return [...entries.values()].map((entry) => entry?.value ?? null);
  },

  async list_reversed(session, prefix) {
    const keys = [];
    for await (const { key } of session.list({ prefix, reverse: true })) keys.push(key);
    return keys;
  },

  async put_after_conflict(session, key, value) {
    try {
      await session.put(key, value, { ifUnchanged: ABSENT });
      return "no conflict";
    } catch (error) {
      if (!(error instanceof KeyChanged)) throw error;
      await session.put(key, value, { ifUnchanged: error.version });
      return error.entry?.value;
    }
  },

  async in_parallel(session, prefix, count) {
    const numbers = [...Array(count).keys()];
    await Promise.all(numbers.map((number) => session.put(prefix + number, number)));
    const entries = await Promise.all(numbers.map((number) => session.get(prefix + number)));
    return entries.filter((entry, number) => entry.value === number).length;
  },

  async list(session, prefix) {
    const listed = [];
    for await (const item of session.list({ prefix, values: true })) {
      try {
        listed.push([item.key, item.value]);
      } catch (error) {
        if (!(error instanceof Undecodable)) throw error;
        listed.push({ undecodable: error.key });
      }
    }
    return listed;
  },
};

async function outcome(session, [name, ...operands]) {
  try {
    const result = (await CALLS[name](session, ...operands)) ?? null;
    return { result, missing: session.report.missing !== null };
  } catch (error) {
    if (!(error instanceof CausetError)) throw error;
    const { message, happened, status } = error;
    const kind = error instanceof Unsatisfied ? "unsatisfied" : (KINDS[error.name] ?? null);
    return { error: message, write: happened, status, kind };
  }
}

async function run(script) {
  const { deadline, access_token, files, tokens, calls, prefer_available } = script;
  const nodes = network?.addNodes(script.network) ?? script.nodes;
  const token = files.token ? () => readFileSync(files.token, "utf8") : access_token;
  const options = { deadline, token, caFile: files.ca, preferAvailable: prefer_available };
  const session = new Session(nodes, { ...options, metadata: tokens });
  const outcomes = [];
  for (const call of calls) {
    const result = await outcome(session, call);
    outcomes.push({ ...result, ...network?.endStep(), session: session.metadata });
  }
  return outcomes;
}

const scripts = JSON.parse(readFileSync(path, "utf8"));
// Node.js loads `fetch` at its first use, which must not count against a deadline.
await fetch("data:,");
// On real sockets, several scripts run at once, because most of them only wait.
const CONCURRENCY = network ? 1 : 20;
const queue = scripts.entries();
const outcomes = [];
async function work() {
  for (const [index, script] of queue) outcomes[index] = await run(script);
}
await Promise.all(Array.from({ length: CONCURRENCY }, work));
process.stdout.write(JSON.stringify(outcomes));
