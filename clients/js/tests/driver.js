// Runs the scripts that tests/clients/cases.rs makes from clients/cases.json, and prints their
// outcomes as JSON.
//
//   node driver.js SCRIPTS.json

import { readFileSync, writeFileSync } from "node:fs";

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
  const session = new Session(nodes, { deadline, token, caFile: files.ca, metadata: tokens });
  const outcomes = [];
  for (const call of calls) {
    outcomes.push({ ...(await outcome(session, call)), session: session.metadata });
  }
  return outcomes;
}

const scripts = JSON.parse(readFileSync(process.argv[2], "utf8"));
// Node.js loads `fetch` at its first use, which must not count against a deadline.
await fetch("data:,");
// Several scripts run at once, because most of them only wait. All share one thread, so too many
// would time out on a busy machine. Those with a short deadline go first, before the large values.
const CONCURRENCY = 8;
const outcomes = [];
for (const isEarly of [true, false]) {
  const queue = [...scripts.entries()].filter(([, it]) => it.deadline < 10 === isEarly).values();
  const work = async () => {
    for (const [index, script] of queue) outcomes[index] = await run(script);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
}
process.stdout.write(JSON.stringify(outcomes));
