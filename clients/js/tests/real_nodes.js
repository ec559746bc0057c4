// The client against a running cluster. NODES has its addresses, separated by commas.

import assert from "node:assert/strict";
import { test } from "node:test";

import { patientClient } from "./client.js";
import { collect, until } from "./pretender.js";

const { ABSENT, KeyChanged, RawJson, Session } = patientClient();

const nodes = process.env.NODES.split(",");
const connect = (at = nodes) => new Session(at, { deadline: 60 });
const isSynced = ({ type }) => type === "synced";

test("awkward keys can be written, read, listed, watched and deleted", async () => {
  const session = connect();
  const prefix = "a +&#/";
  const names = ["#", "%", "%2e", "../x", "/", "?a=b", "@", "\\", "\n", "<b>", "é", "\uffff", "𝄞"];
  const keys = [...names.map((name) => prefix + name), "...", "%2E%2e", " .", "./"];
  for (const key of keys) assert.equal((await session.put(key, key)).created, true);
  const expected = keys.slice(0, names.length).map((key) => Buffer.from(key));
  expected.sort(Buffer.compare);
  const listed = await collect(session.list({ prefix, limit: 3 }));
  assert.deepEqual(listed, expected.map((key) => ({ key: key.toString() })));
  const watched = (await collect(session.watch({ prefix }), isSynced)).filter(({ key }) => key);
  assert.deepEqual(watched.map(({ key }) => key).sort(), listed.map(({ key }) => key).sort());
  for (const key of keys) {
    assert.equal((await session.get(key)).value, key);
    assert.deepEqual([await session.delete(key), await session.get(key)], [true, null]);
  }
});

test("a large integer stays exact in an entry, an item, an event and a conflict", async () => {
  const session = connect();
  const text = '{"n": 9223372036854775807, "price": 1.10}';
  await session.put("exact", new RawJson(text));
  const conflict = await session.put("exact", 0, { ifUnchanged: ABSENT }).catch((error) => error);
  const contents = [
    await session.get("exact"),
    (await session.listPage({ prefix: "exact", values: true })).items[0],
    (await collect(session.watch({ prefix: "exact" }), ({ key }) => key)).at(-1),
    conflict.entry,
  ];
  for (const it of contents) {
    assert.deepEqual([it.text, it.value], [text, { n: 2n ** 63n - 1n, price: 1.1 }]);
  }
});

test("every kind of value comes back as it was", async () => {
  const session = connect();
  for (const value of [null, false, "", "\ud800", 2 ** 60, -(2n ** 70n), '"\\'.repeat(1e6)]) {
    await session.put("value", value);
    assert.equal((await session.get("value")).value, value);
  }
});

test("racing conditional writes lose no update", async () => {
  const increment = async (session) => {
    for (let known = await session.get("count"); ; ) {
      try {
        return await session.put("count", (known?.value ?? 0) + 1, { ifUnchanged: known });
      } catch (error) {
        if (!(error instanceof KeyChanged)) throw error;
        known = error.entry;
      }
    }
  };
  const session = connect(nodes[0]);
  const [stale] = await Promise.all(Array.from({ length: 8 }, () => increment(session)));
  const latest = await increment(session);
  assert.equal((await session.get("count")).value, 9);
  await assert.rejects(session.delete("count", { ifUnchanged: stale }), KeyChanged);
  assert.equal(await session.delete("count", { ifUnchanged: latest }), true);
});

test("patches at all nodes at once are all kept", async () => {
  const sessions = nodes.map((node) => connect(node));
  const patch = async (session, at) => {
    await session.increment("merged/count", 2n ** 55n + 1n);
    await session.increment("merged/count", 1, { id: "shared" });
    await session.updateFields("merged/fields", { [at]: 2n ** 70n });
    await session.add("merged/set", new Set([`${at}`, `gone ${at}`]));
    await session.remove("merged/set", [`gone ${at}`]);
  };
  await Promise.all(sessions.map(patch));
  const reader = connect();
  for (const session of sessions) reader.merge(session);
  const entries = await reader.getMany(["merged/count", "merged/fields", "merged/set"]);
  const names = nodes.map((_, at) => `${at}`);
  assert.deepEqual([...entries.values()].map(({ value }) => value), [
    BigInt(nodes.length) * (2n ** 55n + 1n) + 1n,
    Object.fromEntries(names.map((name) => [name, 2n ** 70n])),
    names,
  ]);
});

test("a patch takes the options of a put", async () => {
  const session = connect(nodes[0]);
  const first = await session.increment("options", 1, { ttl: 600, ifUnchanged: ABSENT });
  assert.ok(first.created && first.ttl > 0 && first.ttl <= 600, `${first.ttl}`);
  assert.equal((await session.increment("options", 1, { ifUnchanged: first })).value, 2);
  await assert.rejects(session.increment("options", 1, { ifUnchanged: first }), KeyChanged);
  const add = () => session.add("options/set", ["x"], { replicas: 2, ttl: 600 });
  await until(async () => (await add()).replicas > 1);
  assert.ok((await session.get("options/set")).ttl > 0);
});

test("after overlapping writes, every node shows the session all of them", async () => {
  const writer = connect();
  const keys = Array.from({ length: 50 }, (_, at) => `many/${at}`).sort();
  await Promise.all(keys.map((key) => writer.put(key, 1)));
  for (const node of nodes) {
    const reader = connect(node);
    reader.restore(writer.save());
    assert.deepEqual((await collect(reader.list({ prefix: "many/" }))).map((it) => it.key), keys);
    assert.equal(reader.metadata.length, 1);
  }
});

test("a write can wait for replicas, and a key can expire", async () => {
  const session = connect();
  await until(async () => (await session.put("brief", 1, { replicas: 2, ttl: 600 })).replicas > 1);
  const { ttl } = await session.get("brief");
  assert.ok(ttl > 0 && ttl <= 600, `${ttl}`);
  await session.put("brief", 1, { ttl: 0.05 });
  await until(async () => (await session.get("brief")) === null);
  await assert.rejects(session.put("brief", 1, { ttl: -1 }), { reason: "ttl is malformed" });
});

test("a watch resumes from its cursor at another node", async () => {
  const session = connect(nodes[0]);
  await session.put("resumed/a", 1);
  const options = { prefix: "resumed/", values: false };
  const watch = session.watch(options);
  assert.ok((await collect(watch, isSynced)).every((event) => !("value" in event)));
  await session.put("resumed/b", 1);
  const later = connect(nodes[1]).watch({ ...options, cursor: watch.cursor });
  const { version } = (await collect(later, ({ key }) => key === "resumed/b")).at(-1);
  assert.equal(await session.delete("resumed/b", { ifUnchanged: version }), true);
});

test("a watch that is read late skips the superseded states", async () => {
  const session = connect();
  const watch = session.watch({ prefix: "busy" });
  while (!isSynced((await watch.next()).value));
  for (let value = 1; value <= 300; value++) await session.put("busy", value);
  const events = await collect(watch, ({ value }) => value === 300);
  assert.ok(events.length < 30, `${events.length} events`);
});

test("500 writes at once and then 500 reads leave the session small", async () => {
  // The deadline of the last call also covers its wait for all the others.
  const session = new Session(nodes, { deadline: 3600 });
  const keys = Array.from({ length: 500 }, (_, at) => `all/${at}`);
  await Promise.all(keys.map((key) => session.put(key, key)));
  assert.ok(session.save().length < 1000, session.save());
  const entries = await Promise.all(keys.map((key) => session.get(key)));
  assert.deepEqual(entries.map(({ value }) => value), keys);
  assert.ok(session.save().length < 1000, session.save());
});
