// Arguments, values, metadata and access tokens, against scripted servers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";

import { patientClient } from "./client.js";
import { collect, metadata, pretender, refusal, served, until } from "./pretender.js";
import { VirtualWorld } from "./virtual.js";

const { RawJson, Session, Undecodable } = patientClient();

test("a node may have a path prefix, or lack a scheme", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  for (const node of [`${url}/db`, new URL(`${url}/db/`), url.replace("http://", "")]) {
    await new Session(node).get("a/b#?%@𝄞");
  }
  const path = "/kvs/a%2Fb%23%3F%25%40%F0%9D%84%9E";
  assert.deepEqual(requests.map((it) => it.url), [`/db${path}`, `/db${path}`, path]);
});

test("a token goes to another machine with TLS, unless the address says http", async () => {
  const origins = [];
  const fetch = async (url) => {
    origins.push(new URL(url).origin);
    return Response.json({ result: "found", value: 1, "causal-metadata": metadata(1) });
  };
  for (const node of ["a:1", "http://a:1", "localhost:1"]) {
    await new Session(node, { token: "t", fetch }).get("k");
  }
  await new Session("a:1", { fetch }).get("k");
  assert.deepEqual(origins, ["https://a:1", "http://a:1", "http://localhost:1", "http://a:1"]);
});

test("a bad address or option is refused, and no error shows a secret", () => {
  const isDiscreet = (error) => error instanceof TypeError && !error.message.includes("secret");
  const token = `causet_${"secret".repeat(8)}`;
  const addresses = ["", "host", "ftp://h:1", "h:99999", "http://h/?a", "http://a:secret@h", token];
  for (const nodes of [[], ...addresses]) assert.throws(() => new Session(nodes), isDiscreet);
  for (const token of ["", "Bearer", "two secret", "secreté", 7]) {
    assert.throws(() => new Session("h:1", { token }), isDiscreet);
  }
  for (const deadline of [0, NaN, "1"]) {
    assert.throws(() => new Session("h:1", { deadline }), RangeError);
  }
  assert.doesNotMatch(inspect(new Session("h:1", { token }), { depth: null }), /secret/);
});

test("a key that a URL cannot name causes no request", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  const session = new Session(url);
  for (const key of [".", "..", "", "a\ud800", "\udc00", 7, undefined]) {
    await assert.rejects(session.get(key), TypeError);
    await assert.rejects(session.put(key, 1), TypeError);
    await assert.rejects(session.delete(key), TypeError);
  }
  await assert.rejects(session.get(".."), /cannot address the key "\.\."/);
  for (const options of [{ prefix: "\ud800" }, "a bare prefix"]) {
    await assert.rejects(session.list(options).next(), TypeError);
    assert.throws(() => session.watch(options), TypeError);
  }
  assert.deepEqual(requests, []);
});

test("a value or option that JSON would change is not written", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  const session = new Session(url);
  const cycle = [];
  cycle.push(cycle);
  const values = [undefined, NaN, -Infinity, () => 1, Symbol(), new Map(), new Set(), Array(1)];
  for (const value of [...values, new Date(NaN), new Uint8Array(1), Promise.resolve(), cycle]) {
    await assert.rejects(session.put("k", value), TypeError);
    await assert.rejects(session.put("k", { a: [value] }), TypeError);
  }
  await assert.rejects(session.put("k", { a: [NaN] }), /value\.a\[0\] is NaN/);
  for (const options of [{ ttl: NaN }, { ifUnchanged: "1" }, { ifUnchanged: {} }]) {
    await assert.rejects(session.put("k", 1, options), TypeError);
  }
  for (const text of ['1,"ttl":1', "", "{"]) assert.throws(() => new RawJson(text), SyntaxError);
  assert.throws(() => new RawJson('"\ud800"'), TypeError);
  assert.deepEqual(requests, []);
});

test("options that a write would ignore are refused with the right form", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  const session = new Session(url);
  const entry = { key: "k", value: 1, version: "{}", ttl: null };
  for (const options of [{ if_unchanged: null }, 60, "{}", entry, { TTL: 1 }, { expires: 1 }]) {
    const named = { name: "TypeError", message: /\(key, (value, )?\{ ifUnchanged, / };
    await assert.rejects(session.put("k", 1, options), named);
    await assert.rejects(session.delete("k", options), named);
  }
  await assert.rejects(session.put("k", 1, { replicas: 0 }), RangeError);
  assert.deepEqual(requests, []);
});

test("a call accepts the harmless options of related calls", async (t) => {
  const members = { value: 1, keys: [], values: [], count: 0, "causal-metadata": {} };
  const { url, requests } = await pretender(t, (_, response) => {
    response.writeHead(200, { "Causal-Metadata": "{}" }).end(JSON.stringify(members));
  });
  const session = new Session(url);
  const options = { replicas: 2, signal: new AbortController().signal };
  assert.equal((await session.get("k", options)).value, 1);
  assert.doesNotMatch(requests[0].headers.prefer, /replicas/);
  assert.equal(await session.deletePrefix("k", options), 0);
  const query = { prefix: "k", after: "k1", limit: 5, values: true, reverse: true, ...options };
  assert.deepEqual([(await session.listPage(query)).items, await session.count(query)], [[], 0]);
});

test("a lost write makes a session stale", async (t) => {
  const members = { value: 1, lost: { "0/1": { far: 7 } }, "causal-metadata": {} };
  const { url } = await pretender(t, (_, response) => response.end(JSON.stringify(members)));
  const session = new Session(url);
  await session.get("k");
  assert.ok(session.mayBeStale);
});

test("every call refuses an option that it does not have", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  const session = new Session(url);
  const calls = {
    prefx: () => session.count({ prefx: "a" }),
    descending: () => session.listPage({ descending: true }),
    atMost: () => session.listPage({ atMost: 1 }),
    max: () => collect(session.list({ max: 1 })),
    timeout: () => session.get("a", { timeout: 1 }),
    values: () => session.getMany(["a"], { values: false }),
    dryRun: () => session.deletePrefix("a", { dryRun: true }),
    since: () => collect(session.watch({ since: "" })),
    start: () => session.mirror({ start: "a" }),
    atomic: () => session.writeMany([{ key: "a", value: 1 }], { atomic: true }),
    deadlineMs: () => new Session(url, { deadlineMs: 1 }),
  };
  for (const [name, call] of Object.entries(calls)) {
    const refused = { name: "TypeError", message: RegExp(`no option ${name}; write `) };
    await assert.rejects(async () => call(), refused);
  }
  assert.deepEqual(requests, []);
});

test("a list ends after `atMost` items, and asks for no more", async (t) => {
  const pages = ['"keys":["e","d"],"after":"d"', '"keys":["c"],"after":"c"'];
  const { url, requests } = await pretender(t, ...pages.map((page) => served(1, page)));
  const session = new Session(url);
  const newest = await collect(session.list({ reverse: true, limit: 2, atMost: 3 }));
  assert.deepEqual(newest.map(({ key }) => key), ["e", "d", "c"]);
  assert.deepEqual(await collect(session.list({ atMost: 0 })), []);
  assert.deepEqual(requests.map((it) => /limit=(\d+)/.exec(it.url)[1]), ["2", "1"]);
  await assert.rejects(collect(session.list({ atMost: -1 })), RangeError);
});

test("tokens of the known shape are merged by the maximum of each entry", () => {
  const first = { stamp: 2, clocks: { "0/1": { a: 1, b: 9 } } };
  const second = { stamp: 1, base: 1, read: 1, clocks: { "0/1": { a: 2 }, "1/2": { c: 3 } } };
  const merged = { stamp: 2, base: 1, clocks: { "0/1": { a: 2, b: 9 }, "1/2": { c: 3 } } };
  assert.deepEqual(new Session("h:1", { metadata: [first, second] }).metadata, [merged]);
  const later = { ...first, later: 1 };
  assert.equal(new Session("h:1", { metadata: [first, later] }).metadata.length, 2);
});

test("values are written exactly", async (t) => {
  const { url, requests } = await pretender(t, served(1));
  await new Session(url).put("k", [2n ** 63n - 1n, 2 ** 60, new RawJson("1.10"), new Date(0)]);
  const text = '[9223372036854775807,1.152921504606847e+18,1.10,"1970-01-01T00:00:00.000Z"]';
  assert.equal(requests[0].body, `{"value":${text},"causal-metadata":null}`);
});

test("values are read exactly", async (t) => {
  const cases = [
    ["9007199254740991", 9007199254740991],
    ["-9007199254740992", -9007199254740992n],
    ["0.12345678901234567", 0.12345678901234567],
    ["[ 1e300, {}, [ ], null,true ]", [1e300, {}, [], null, true]],
    ['{"a\\\\":"\\"],:{", "b" : [9223372036854775807]}', { "a\\": '"],:{', b: [2n ** 63n - 1n] }],
    ['{"__proto__":1e100}', JSON.parse('{"__proto__":1e100}')],
    ['"9223372036854775807"', "9223372036854775807"],
    ["null", null],
  ];
  for (const [text, value] of cases) {
    const { url } = await pretender(t, served(1, `"value":${text}`));
    const version = JSON.stringify(metadata(1));
    const entry = await new Session(url).get("k");
    assert.deepEqual(entry, { key: "k", value, text, version, ttl: null });
  }
});

test("a number out of range spoils only the property `value`", async (t) => {
  const { url } = await pretender(t, served(1, '"value":[1e999]'));
  const entry = await new Session(url).get("k");
  assert.throws(() => entry.value, Undecodable);
  assert.equal({ ...entry }.text, "[1e999]");
});

test("overlapping calls keep the metadata of every response", async (t) => {
  const held = [];
  const hold = (request, response) => held.push((stamp) => served(stamp)(request, response));
  const { url, requests } = await pretender(t, hold, hold, served(4));
  const session = new Session(url, { metadata: metadata(1) });
  const calls = [session.get("a"), session.get("b")];
  await until(() => held.length === 2);
  session.restore(JSON.stringify(metadata(9)));
  held[1](3);
  await Promise.race(calls);
  held[0](2);
  await Promise.all(calls);
  assert.deepEqual(session.metadata, [2, 3, 9].map(metadata));

  await session.get("c");
  const sent = JSON.parse(`[${requests[2].headers["causal-metadata"]}]`);
  assert.deepEqual(sent.map(({ stamp }) => stamp).sort(), [2, 3, 9]);
  assert.deepEqual(session.metadata, [metadata(4)]);
});

test("a session can be saved, restored and merged", () => {
  const session = new Session("h:1", { metadata: [metadata(1), metadata(2)] });
  const [restored, merged] = [session.another(), session.another()];
  assert.deepEqual(restored.metadata, []);
  restored.restore(session.save());
  merged.merge(session);
  for (const it of [restored, merged]) assert.deepEqual(it.metadata, session.metadata);
  for (const text of ["", "[1]", '"a"', undefined]) {
    assert.throws(() => session.restore(text), TypeError);
  }
});

test("the last accepted token stands in until the function returns null", async (t) => {
  const check = (request, response) => {
    const isKnown = request.headers.authorization === "Bearer old";
    (isKnown ? served(1) : refusal(401, "Token is missing or unknown"))(request, response);
  };
  const { url, requests } = await pretender(t, check);
  let token = "old\n";
  const session = new Session(url, { token: async () => token });
  for (token of ["old\n", "new", ""]) await session.get("k");
  token = null;
  await assert.rejects(session.get("k"), { name: "Denied", status: 401 });
  const sent = requests.map(({ headers }) => headers.authorization?.replace("Bearer ", ""));
  assert.deepEqual(sent, ["old", "new", "old", "new", "old", undefined]);
});

test("a token function that never returns ends the call at its deadline", async () => {
  const { client, clock } = new VirtualWorld();
  const session = new client.Session("h:1", { token: () => new Promise(() => {}), deadline: 5 });
  const began = clock.now;
  await assert.rejects(session.put("k", 1), { name: "Unavailable", happened: "no" });
  assert.equal(clock.now - began, 5000);
});
