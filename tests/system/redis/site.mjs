// node-redis, with each session in a hash. mod.rs describes the input.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const { createClient } = createRequire(import.meta.url)("redis");

const DATABASES = { set: 1, get: 1, delete: 1, count: 2 };
const STEPS = {
  async login(client, user) {
    const id = randomUUID();
    await client.multi().hSet(id, "user", user).expire(id, 3600).exec();
    return id;
  },
  async visit(client, id) {
    if (!(await client.exists(id))) return "none";
    await client.multi().hSet(id, "seen", Date.now()).expire(id, 3600).exec();
    return (await client.hGetAll(id)).user;
  },
  logout: (client, id) => client.del(id).then(() => "ok"),
  set: (client, key) => client.set(key, "cached", { EX: 900 }).then(() => "ok"),
  get: async (client, key) => (await client.get(key)) ?? "none",
  delete: (client, key) => client.unlink(key).then(() => "ok"),
  count: (client, key) => client.incr(key),
  lock: async (client, key) =>
    (await client.set(key, "me", { NX: true, EX: 900 })) ? "granted" : "held",
};

async function main() {
  for (const line of readFileSync(0, "utf8").trim().split("\n")) {
    const [address, verb, argument] = line.split(" ");
    const client = createClient({ url: `redis://${address}/${DATABASES[verb] ?? 0}` });
    await client.connect();
    console.log(String(await STEPS[verb](client, argument)));
    await client.quit();
  }
}

main();
