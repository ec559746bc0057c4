// Failover against scripted servers. The shared cases cover proxies and certificates.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";

import { patientClient } from "./client.js";
import { hangUp, pretender, proxyError, refusal } from "./pretender.js";
import { served, silence, until } from "./pretender.js";
import { VirtualWorld } from "./virtual.js";

const { ABSENT, Session } = patientClient();

const ONCE = { ifUnchanged: ABSENT };

test("a read is retried after the errors of a proxy", async (t) => {
  const { url } = await pretender(t, ...[502, 503, 504].map(proxyError), served(1));
  assert.equal((await new Session(url, { deadline: 60 }).get("k")).value, 1);
});

test("a node that has failed is tried last", async (t) => {
  const [first, second] = [await pretender(t, hangUp), await pretender(t, served(1))];
  const session = new Session([first.url, second.url]);
  await session.put("k", 1);
  await session.another().get("k");
  assert.deepEqual([first.requests.length, second.requests.length], [1, 2]);
});

test("a conditional write passes over nodes that cannot have applied it", async (t) => {
  const busy = await pretender(t, refusal(503, "Overloaded", { "Retry-After": "1" }));
  const [good, down] = [await pretender(t, served(1)), await pretender(t)];
  down.stop();
  await new Session([down.url, busy.url, good.url]).put("k", 1, ONCE);
  assert.equal(good.requests.length, 1);
});

test("a conditional write that may have been applied is not repeated", async (t) => {
  const cutOff = (_, response) => response.writeHead(201).write("{", () => response.socket.end());
  const good = await pretender(t, served(1));
  for (const [reply, happened] of [
    [hangUp, "maybe"],
    [proxyError(502), "maybe"],
    [refusal(503, "Cannot forward request"), "maybe"],
    [cutOff, "yes"],
  ]) {
    const { url, requests } = await pretender(t, reply);
    const call = new Session([url, good.url]).put("k", 1, ONCE);
    await assert.rejects(call, { name: "Unavailable", happened });
    assert.equal(requests.length, 1);
  }
  assert.deepEqual(good.requests, []);
});

test("in a browser, a conditional write passes over a node that is down", async (t) => {
  const inBrowser = patientClient({ isInBrowser: true });
  const opaqueFetch = (url, init) =>
    fetch(url, init).catch(() => Promise.reject(new TypeError("Failed to fetch")));
  const [good, down] = [await pretender(t, served(1)), await pretender(t)];
  down.stop();
  await new inBrowser.Session([down.url, good.url], { fetch: opaqueFetch }).put("k", 1, ONCE);
  assert.deepEqual(good.requests.map(({ url }) => url), ["/health", "/kvs/k"]);
});

test("a refusal is final", async (t) => {
  const first = await pretender(t, refusal(400, "Key is too long"));
  const second = await pretender(t, served(1));
  const expected = { name: "Refused", status: 400, reason: "Key is too long", happened: "no" };
  await assert.rejects(new Session([first.url, second.url]).put("k", 1), expected);
  assert.deepEqual(second.requests, []);
});

test("an aborted call closes its connection and throws the signal's reason", async (t) => {
  const { url, requests } = await pretender(t, silence);
  const [controller, reason] = [new AbortController(), new Error("enough")];
  const { signal } = controller;
  const session = new Session(url, { deadline: Infinity });
  const call = session.get("k", { signal });
  await until(() => requests.length > 0);
  controller.abort(reason);
  await assert.rejects(call, reason);
  await requests[0].closed;
  await assert.rejects(session.put("k", 1, { signal }), reason);
  assert.ok(requests.every(({ method }) => method === "GET"));
});

test("a call leaves no listener on its signal", async (t) => {
  const { url } = await pretender(t, proxyError(502), served(1));
  const { signal } = new AbortController();
  await new Session(url).get("k", { signal });
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a program that was busy does not take its own delay for the node's silence", async () => {
  const world = new VirtualWorld();
  const { url } = world.node((request, response) => {
    // The client's timer is overdue, and runs before the response is noticed.
    world.clock.now += 2300;
    world.clock.setTimeout(() => served(1)(request, response), 0);
  });
  await new world.client.Session(url).put("k", 1, ONCE);
});
