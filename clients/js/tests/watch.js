// Watches against scripted servers.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { describe, test } from "node:test";

import { patientClient } from "./client.js";
import { event, metadata, pretender, proxyError, put, refusal, served } from "./pretender.js";
import { collect, stream, synced, until } from "./pretender.js";
import { VirtualWorld } from "./virtual.js";

const { Session } = patientClient();

const ENDS = { ends: true };
const cursorOf = (request) => new URL(request.url, "http://node").searchParams.get("cursor");
const wholeSeconds = (requests) => Math.floor((requests.at(-1).at - requests[0].at) / 1000);
const cursorsUpTo = async (watch, last) =>
  (await collect(watch, ({ cursor }) => cursor === last)).map(({ cursor }) => cursor);

/** Returns a reply that reports this count again and again, with its name as the cursor. */
const reporting = (name, unreachable) => (request, response) => {
  stream([synced(name, unreachable)])(request, response);
  const timer = setInterval(() => response.write(synced(name, unreachable)), 10);
  request.closed.then(() => clearInterval(timer));
};

/** Returns a session whose response has these chunks, which no network could join or split. */
function receiving(chunks) {
  const headers = { "Content-Type": "text/event-stream" };
  const start = (body) => chunks.forEach((chunk) => body.enqueue(chunk));
  const fetch = async () => new Response(new ReadableStream({ start }), { headers });
  return new Session("node.test:1", { fetch });
}

describe("a watch", { concurrency: true, timeout: 120_000 }, () => {
  test("decodes events however their bytes are split", async () => {
    const data = '{"key":"𝄞\u2028","value":9223372036854775807,"causal-metadata":{}}';
    const text = `\ufeffevent: put\r\nid: 1\r\n:\r\ndata:${data}\r\n\r\n${event("later", 2)}`;
    const bytes = new TextEncoder().encode(text + synced(3).replaceAll("\n", "\r"));
    const change = { type: "put", key: "𝄞\u2028", version: "{}", cursor: "1" };
    for (const chunks of [[bytes], Array.from(bytes, (byte) => Uint8Array.of(byte))]) {
      assert.deepEqual(await collect(receiving(chunks).watch(), (it) => it.type === "synced"), [
        { ...change, value: 2n ** 63n - 1n, text: "9223372036854775807" },
        { type: "synced", unreachable: 0, cursor: "3" },
      ]);
    }
  });

  test("resumes after the last complete event, despite the errors of a proxy", async (t) => {
    const first = stream([synced("a"), put("b", "k"), put("c", "k").slice(0, -1)], ENDS);
    const errors = [502, 404, 403].map(proxyError);
    const { url, requests } = await pretender(t, first, ...errors, stream([synced("d")]));
    const causes = [];
    const watch = new Session(url).watch({ onInterrupt: (cause) => causes.push(cause.name) });
    assert.deepEqual(await cursorsUpTo(watch, "d"), ["a", "b", "d"]);
    assert.deepEqual(requests.map(cursorOf), [null, "b", "b", "b", "b"]);
    assert.deepEqual([watch.cursor, causes[0]], ["d", "Unavailable"]);
  });

  test("keeps reconnecting beyond the deadline of a call", async () => {
    const world = new VirtualWorld();
    const errors = Array(100).fill(proxyError(502));
    const first = stream([synced("a")], ENDS);
    const { url, requests } = world.node(first, ...errors, stream([synced("b")]));
    assert.deepEqual(await cursorsUpTo(new world.client.Session(url).watch(), "b"), ["a", "b"]);
    assert.ok(requests.at(-1).at - requests[0].at > 30_000, "several deadlines have passed");
  });

  test("starts from the session's metadata until its first listing is complete", async (t) => {
    const [listing, complete] = [stream([put("a", "k")], ENDS), stream([synced("b")])];
    const { url, requests } = await pretender(t, served(8), listing, served(9), complete);
    await cursorsUpTo(new Session(url, { metadata: metadata(7) }).watch(), "b");
    assert.equal(cursorOf(requests[3]), null);
    assert.deepEqual(JSON.parse(requests[3].headers["causal-metadata"]), metadata(9));
  });

  test("leaves a silent node", async () => {
    const world = new VirtualWorld();
    const frozen = world.node(stream([synced("a")]));
    const other = world.node(stream([synced("b")]));
    await cursorsUpTo(new world.client.Session([frozen.url, other.url]).watch(), "b");
    assert.equal(cursorOf(other.requests[0]), "a");
    // The silence lasts 3 s, and the pause before a reconnection 50 ms.
    assert.equal(other.requests[0].at - frozen.requests[0].at, 3050);
    await frozen.requests[0].closed;
  });

  test("moves to the node that reaches the most owners", async (t) => {
    const counts = Object.entries({ isolated: 3, poor: 2, best: 1 });
    const nodes = await Promise.all(counts.map((it) => pretender(t, reporting(...it))));
    const cursors = await cursorsUpTo(new Session(nodes.map(({ url }) => url)).watch(), "best");
    assert.deepEqual([...new Set(cursors)], ["isolated", "best"]);
    await Promise.all(nodes.flatMap(({ requests }) => requests.map(({ closed }) => closed)));
  });

  test("ends with a refusal of its resume, or a malformed event", async (t) => {
    const world = new VirtualWorld();
    const denying = world.node(stream([synced("a")], ENDS), refusal(401, "Token"));
    const denied = new world.client.Session(denying.url).watch();
    await assert.rejects(collect(denied), { name: "Denied" });
    assert.equal(wholeSeconds(denying.requests), 10);
    const garbling = await pretender(t, stream([event("put", "a", { key: "k" })]));
    await assert.rejects(collect(new Session(garbling.url).watch()), /malformed put/);
    await garbling.requests[0].closed;
  });

  test("says so if the nodes keep lacking a write that it has delivered", async () => {
    const world = new VirtualWorld();
    const { Session, Unsatisfied } = world.client;
    const lacking = refusal(503, "Causal dependencies not satisfied; try again later");
    const { url, requests } = world.node(stream([synced("a")], ENDS), lacking);
    await assert.rejects(collect(new Session(url).watch()), Unsatisfied);
    assert.equal(wholeSeconds(requests), 10);
  });

  test("keeps a mirror, which throws while access is denied and then recovers", async (t) => {
    let reply = refusal(401, "Token");
    const first = stream([event("reset", "r"), put("a", "a"), synced("b")], ENDS);
    const world = new VirtualWorld();
    const { url } = world.node(first, (...call) => reply(...call));
    const mirror = await new world.client.Session(url).mirror();
    t.after(() => mirror.close());
    assert.deepEqual([...mirror.snapshot()], [["a", 1]]);
    await assert.rejects(mirror.waitFor(() => false), { name: "Denied" });
    assert.throws(() => mirror.get("a"), { name: "Denied" });
    reply = stream([put("c", "c"), synced("d")]);
    await world.clock.sleep(1500);
    assert.ok(mirror.isCurrent);
    assert.deepEqual([mirror.size, mirror.has("a"), mirror.get("c")], [2, true, 1]);
  });

  test("closes its connection on break, close, return and abort", async (t) => {
    // Comments keep the stream alive without ending a pending `next`.
    const { url, requests } = await pretender(t, (request, response) => {
      stream([synced("a")])(request, response);
      const timer = setInterval(() => response.write(":\n"), 100);
      request.closed.then(() => clearInterval(timer));
    });
    const controller = new AbortController();
    const { signal } = controller;
    const watches = Array.from({ length: 5 }, () => new Session(url).watch({ signal }));
    const [left, closed, returned, waiting, idle] = watches;
    await cursorsUpTo(left, "a");
    for (const watch of watches.slice(1)) await watch.next();
    const ends = [closed.next(), returned.next()];
    closed.close();
    await returned.return();
    assert.ok((await Promise.all(ends)).every(({ done }) => done));
    assert.equal(getEventListeners(signal, "abort").length, 2);
    await Promise.all(requests.slice(0, 3).map(({ closed }) => closed));

    const pending = waiting.next();
    controller.abort();
    await assert.rejects(pending, { name: "AbortError" });
    await Promise.all(requests.map(({ closed }) => closed));
    await assert.rejects(idle.next(), { name: "AbortError" });
    assert.equal(requests.length, 5);
  });

  test("adds only returned events to the session, and has a node merge them", async (t) => {
    const events = Array.from({ length: 200 }, (_, at) => put(at + 1, `k${at}`, at + 1));
    const { url } = await pretender(t, stream(events), served(1000));
    const session = new Session(url);
    const watch = session.watch();
    await watch.next();
    assert.deepEqual(session.metadata, [metadata(1)]);
    while (watch.cursor !== "129") await watch.next();
    await until(() => session.metadata.length === 2);
    assert.deepEqual(session.metadata, [metadata(1000), metadata(129)]);
    watch.close();
  });
});
