// Patches, touches and forced deletes against scripted servers. The shared cases cover their
// retries.

import assert from "node:assert/strict";
import { test } from "node:test";

import { patientClient } from "./client.js";
import { hangUp, metadata, pretender, refusal, served } from "./pretender.js";
import { VirtualWorld } from "./virtual.js";

const { KeyAbsent, KeyFull, Session, WrongType } = patientClient();

function blocked(_, response) {
  const error = "Nodes must be up and upgraded to raise the level";
  response.writeHead(503).end(JSON.stringify({ error, nodes: ["10.0.0.7:8090"] }));
}

test("a counter beyond 64 bits is exact, also in a batch", async (t) => {
  const value = '"value":-18446744073709551617';
  const batch = `"complete":true,"results":[{"key":"k","status":200,${value},"version":{}}]`;
  const session = new Session((await pretender(t, served(1, value), served(2, batch))).url);
  const single = await session.increment("k", 1);
  const [batched] = await session.writeMany([{ key: "k", increment: 1 }]);
  assert.deepEqual([single.value, batched.value], [-(2n ** 64n) - 1n, -(2n ** 64n) - 1n]);
});

test("a rejection ends the call, reports an earlier attempt, and adds its metadata", async (t) => {
  for (const [Kind, status, error] of [
    [WrongType, 409, "Key has another type"],
    [KeyFull, 507, "Key is full"],
  ]) {
    const rejection = served(9, `"error":"${error}","detail":"why"`, status);
    const session = new Session((await pretender(t, hangUp, rejection, served(1))).url);
    const thrown = await session.add("k", ["x"]).catch((it) => it);
    assert.ok(thrown instanceof Kind, thrown);
    assert.deepEqual([thrown.detail, thrown.happened], ["why", "maybe"]);
    assert.deepEqual(session.metadata, [metadata(9)]);
  }
});

test("an increment is repeated after a request to upgrade", async (t) => {
  const { url, requests } = await pretender(t, blocked, served(1));
  assert.equal((await new Session(url).increment("k", 1)).value, 1);
  assert.equal(requests.length, 2);
});

test("the nodes to upgrade are named", async () => {
  const world = new VirtualWorld();
  const session = new world.client.Session(world.node(blocked).url);
  const thrown = await session.increment("k", 1).catch((it) => it);
  assert.ok(thrown instanceof world.client.NeedsUpgrade, thrown);
  assert.deepEqual([thrown.nodes, thrown.happened], [["10.0.0.7:8090"], "no"]);
});

test("an id of null does not make an increment repeatable", async (t) => {
  const { url, requests } = await pretender(t, hangUp);
  const [session, inDoubt] = [new Session(url), { name: "Unavailable", happened: "maybe" }];
  await assert.rejects(session.increment("k", 0, { id: null }), inDoubt);
  await assert.rejects(session.writeMany([{ key: "k", increment: 0, id: null }]), inDoubt);
  assert.equal(requests.length, 2);
});

test("a patch that would be misread is not sent", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  const session = new Session(url);
  for (const amount of [0.5, NaN, 2 ** 53, 2n ** 63n]) {
    await assert.rejects(session.increment("k", amount), RangeError);
  }
  for (const call of [
    () => session.increment("k"),
    () => session.increment("k", "1"),
    () => session.increment("k", 1, { id: 7 }),
    () => session.increment("k", 1, { requestId: "x" }),
    () => session.updateFields("k", [1]),
    () => session.updateFields("k", new Map([["a", 1]])),
    () => session.updateFields("k", { a: undefined }),
    () => session.add("k", "abc"),
    () => session.add("k", ["x"], { id: "x" }),
    () => session.remove("k", [1]),
    () => session.writeMany([{ key: "k", increment: 1, value: 1 }]),
    () => session.writeMany([{ key: "k", fields: {}, add: [] }]),
    () => session.writeMany([{ key: "k", id: "x" }]),
    () => session.touch("k"),
    () => session.touch("k", 1, { ttl: 1 }),
    () => session.add("k", ["x"], { if_exists: true }),
    () => session.put("k", 1, { expire: 1 }),
    () => session.put("k", 1, { ifExists: true }),
    () => session.delete("k", { ifExists: true }),
    () => session.writeMany([{ key: "k", value: 1, expire: 1 }]),
    () => session.writeMany([{ key: "k", ifExists: true }]),
    () => session.writeMany([{ key: "k", force: true }]),
    () => session.writeMany([{ key: "k", increment: 1, force: true }]),
  ]) {
    await assert.rejects(call, TypeError, String(call));
  }
  assert.deepEqual(requests, []);
});

/** Returns the body of a request, without its metadata. */
const sent = ({ body }) =>
  JSON.parse(body, (name, value) => (name === "causal-metadata" ? undefined : value));

const batchOf = (...results) => served(1, `"complete":true,"results":${JSON.stringify(results)}`);

test("a patch has only the options that were given", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  const session = new Session(url);
  await session.add("k", [], { expire: undefined, ifExists: false });
  await session.add("k", [], { expire: null });
  await session.increment("k", 1, { expire: 1.5, ifExists: true });
  assert.deepEqual(requests.map(sent), [
    { add: [] },
    { add: [], expire: null },
    { increment: 1, expire: 1.5, "if-exists": true },
  ]);
});

test("results have the remaining time", async (t) => {
  const batch = batchOf({ key: "k", status: 200, ttl: 2.5 });
  const session = new Session((await pretender(t, served(1, '"ttl":1.5'), batch)).url);
  assert.equal((await session.updateFields("k", {})).ttl, 1.5);
  assert.equal((await session.writeMany([{ key: "k", expire: 2.5 }]))[0].ttl, 2.5);
});

test("the session depends on the absence that a patch has found", async (t) => {
  const { url } = await pretender(t, served(9, '"error":"Key does not exist"', 404));
  const session = new Session(url);
  await assert.rejects(session.increment("k", 1, { ifExists: true }), KeyAbsent);
  assert.deepEqual(session.metadata, [metadata(9)]);
});

test("a forced delete of an absent key has the result of a plain one", async (t) => {
  const batch = batchOf({ key: "k", status: 200, result: "absent" }, { key: "k", status: 404 });
  const session = new Session((await pretender(t, batch)).url);
  const writes = [true, false].map((force) => ({ key: "k", delete: true, force }));
  const [forced, plain] = await session.writeMany(writes);
  assert.deepEqual(forced, plain);
});

test("a refused batch loses only the force that the session has added", async (t) => {
  const { url, requests } = await pretender(t, refusal(507, "Store is full"));
  const writes = [
    { key: "a", delete: true },
    { key: "b", delete: true, force: true },
    { key: "c", delete: true, force: false },
    { key: "d", delete: true, ifUnchanged: null },
    { key: "e", add: ["x"].values() },
  ];
  const session = new Session(url, { preferAvailable: true });
  await assert.rejects(session.writeMany(writes.values()), { name: "Refused", status: 507 });
  const [first, second] = requests.map((request) => sent(request).writes);
  assert.deepEqual(first.filter((it) => "force" in it).map(({ key }) => key), ["a", "b"]);
  assert.deepEqual(second, [{ key: "a", delete: true }, ...first.slice(1)]);
});

test("the deletes of a prefix are forced like others", async (t) => {
  for (const [preferAvailable, force, expected] of [
    [false, undefined, undefined],
    [false, true, true],
    [true, undefined, true],
    [true, false, undefined],
  ]) {
    const deleted = batchOf({ key: "k", status: 200 });
    const { url, requests } = await pretender(t, served(1, '"keys":["k"]'), deleted);
    await new Session(url, { preferAvailable }).deletePrefix("k", { force });
    assert.equal(sent(requests[1]).writes[0].force, expected);
  }
});
