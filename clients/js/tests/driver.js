// Runs the scripts that tests/clients/cases.rs makes from clients/cases.json, and prints their
// outcomes as JSON.
//
//   node driver.js SCRIPTS.json [INDEX...]

import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";

import { ABSENT, CausetError, KeyChanged, Session, Undecodable } from "causet";

const KINDS = { Denied: "denied", TlsError: "tls" };

const CALLS = {
  get: async (session, key) => (await session.get(key))?.value,
  put: async (session, key, value) => void (await session.put(key, value)),
  put_if_absent: async (session, key, value) =>
    void (await session.put(key, value, { ifUnchanged: ABSENT })),
  delete: (session, key) => session.delete(key),
  delete_if_absent: (session, key) => session.delete(key, { ifUnchanged: ABSENT }),
  write_file: (_, path, text) => writeFileSync(path, text),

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
    return { result: (await CALLS[name](session, ...operands)) ?? null };
  } catch (error) {
    if (!(error instanceof CausetError)) throw error;
    const { message, happened, status } = error;
    return { error: message, write: happened, status, kind: KINDS[error.name] ?? null };
  }
}

async function run({ nodes, deadline, access_token, files, tokens, calls }) {
  const token = files.token ? () => readFileSync(files.token, "utf8") : access_token;
  const session = new Session(nodes, { deadline, token, metadata: tokens });
  const outcomes = [];
  for (const call of calls) {
    outcomes.push({ ...(await outcome(session, call)), session: session.metadata });
  }
  return outcomes;
}

/** Node.js reads its CA file when it starts, so each content of that file needs a process. */
function groupsByTrust(scripts, isWanted) {
  const groups = new Map();
  for (const [index, script] of scripts.entries()) {
    const trust = script.files.ca && readFileSync(script.files.ca, "utf8");
    if (isWanted(script)) groups.set(trust, [...(groups.get(trust) ?? []), index]);
  }
  return [...groups.values()];
}

async function runInChildren(file, scripts) {
  const outcomes = [];
  const runGroup = async (indexes) => {
    const env = { ...process.env, NODE_EXTRA_CA_CERTS: scripts[indexes[0]].files.ca };
    const command = [process.argv[1], file, ...indexes];
    const child = promisify(execFile)(process.execPath, command, { env, maxBuffer: Infinity });
    JSON.parse((await child).stdout).forEach((it, at) => (outcomes[indexes[at]] = it));
  };
  // Scripts share one thread, so those with large values could use up a short deadline.
  await Promise.all(groupsByTrust(scripts, ({ deadline }) => deadline < 10).map(runGroup));
  await Promise.all(groupsByTrust(scripts, ({ deadline }) => deadline >= 10).map(runGroup));
  return outcomes;
}

const [file, ...indexes] = process.argv.slice(2);
const scripts = JSON.parse(readFileSync(file, "utf8"));
// Node.js loads `fetch` at its first use, which must not count against a deadline either.
await fetch("data:,");
// The scripts of a process run at once, because most of them only wait.
const outcomes = indexes.length
  ? await Promise.all(indexes.map((index) => run(scripts[index])))
  : await runInChildren(file, scripts);
// `fetch` keeps trying a stalled handshake for some seconds after its request was aborted.
process.stdout.write(JSON.stringify(outcomes), () => process.exit());
