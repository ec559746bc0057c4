// The middleware of "causet/web". Both kinds pass the same tests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { describe, test } from "node:test";

import { Session } from "../causet.js";
import { causalHandler, causalMiddleware } from "../web/index.js";
import { VirtualWorld } from "./virtual.js";

const FIXTURE = JSON.parse(
  readFileSync(new URL("../../../tests/fixtures/cookie-1.json", import.meta.url)),
);
const CACHING = JSON.parse(readFileSync(new URL("../../caching-cases.json", import.meta.url)));
const DEFAULTS = { session: new Session("127.0.0.1:1"), secret: "secret" };

function seen(writers, stamp = 5) {
  return { stamp, clocks: { "0/1": Object.fromEntries([...writers].map((it) => [it, stamp])) } };
}

/** Returns the work of a request that writes, and then depends on this metadata. */
function writes(metadata) {
  return (causet) => causet.merge({ save: () => JSON.stringify(metadata), hasWritten: true });
}

/**
 * Each returns a function that serves one request for `/page` by `act`. It returns the
 * `Set-Cookie`s, with the `cacheControl` of the response, whose own headers are `given`.
 */
const KINDS = {
  express(options) {
    const middleware = causalMiddleware({ ...DEFAULTS, ...options });
    return async (headers, act, given) => {
      const [req, set] = [{ headers, url: "/page?a" }, { ...given }];
      const setHeader = (name, value) => (set[name.toLowerCase()] = value);
      const res = { writeHead() {}, getHeader: (name) => set[name.toLowerCase()], setHeader };
      await new Promise((next) => middleware(req, res, next));
      await act(req.causet);
      res.writeHead(200);
      return withCacheControl(set["set-cookie"] ?? [], set["cache-control"]);
    };
  },
  fetch(options) {
    const handler = causalHandler({ ...DEFAULTS, ...options }, async (_, causet, act, headers) => {
      await act(causet);
      return headers ? new Response("", { headers }) : Response.redirect("http://localhost/next");
    });
    return async (headers, act, given) => {
      const response = await handler(new Request("http://localhost/page", { headers }), act, given);
      if (!given) assert.equal(response.headers.get("location"), "http://localhost/next");
      const cacheControl = response.headers.get("cache-control");
      return withCacheControl(response.headers.getSetCookie(), cacheControl);
    };
  },
};

function withCacheControl(cookies, value) {
  return Object.defineProperty(cookies, "cacheControl", { value });
}

class Jar extends Map {
  send(server, act, headers = {}, given = undefined) {
    const cookie = [...this].map((pair) => pair.join("=")).join("; ");
    const learn = (causet) => causet.restore(JSON.stringify({ ...act, read: Math.random() }));
    return server({ cookie, ...headers }, typeof act === "function" ? act : learn, given);
  }

  apply(headers) {
    for (const header of headers) {
      const [name, value] = header.split(";")[0].split("=");
      if (header.includes("Max-Age=0")) this.delete(name);
      else this.set(name, value);
    }
    return this;
  }

  async visit(server, act) {
    return this.apply(await this.send(server, act));
  }

  async writers(server) {
    let found;
    await this.send(server, ({ metadata }) => (found = metadata[0]?.clocks["0/1"] ?? {}));
    return Object.keys(found).sort().join("");
  }
}

for (const [kind, server] of Object.entries(KINDS)) {
  describe(kind, () => {
    test("the cookie of the fixture is read", async () => {
      const jar = new Jar([[FIXTURE.name, FIXTURE.value]]);
      await jar.send(server({ secret: FIXTURE.secret }), ({ metadata, waivedUntil }) => {
        assert.deepEqual([metadata, waivedUntil], [FIXTURE.saved, FIXTURE.waived]);
      });
    });

    test("a cookie with any altered character counts as none", async () => {
      const one = server();
      const pair = [...(await new Jar().visit(one, seen("a")))][0].join("=");
      for (let at = 0; at < pair.length; at++) {
        const altered = pair.slice(0, at) + (pair[at] === "1" ? "2" : "1") + pair.slice(at + 1);
        assert.equal(await new Jar([["other", `1; ${altered}`]]).writers(one), "", altered);
      }
      assert.equal(await new Jar([["other", `"%; ; =; ${pair}`]]).writers(one), "a");
    });

    test("the first secret signs, and all are accepted", async () => {
      const jar = await new Jar().visit(server({ secret: "old" }), seen("a"));
      assert.equal(await jar.writers(server({ secret: "new" })), "");
      await jar.visit(server({ secret: ["new", "old"] }), seen("b"));
      assert.equal(await jar.writers(server({ secret: "new" })), "ab");
    });

    test("the cookie is secure on HTTPS", async () => {
      const attributes = async (options, headers) => {
        return (await new Jar().send(server(options), seen("a"), headers))[0].split("Path=/; ")[1];
      };
      assert.equal(await attributes(), "HttpOnly; SameSite=Lax");
      const forwarded = await attributes({}, { "x-forwarded-proto": "https, http" });
      assert.equal(forwarded, "HttpOnly; SameSite=Lax; Secure");
      const configured = await attributes({ secure: true, sameSite: "None", cookieDomain: "a.b" });
      assert.equal(configured, "HttpOnly; SameSite=None; Domain=a.b; Secure");
    });

    test("a bad option is named", () => {
      const bad = { secret: undefined, wait: "5", strict: "no", cookieName: "a;", wiat: 1 };
      const cases = { ...bad, session: [], sameSite: "x", exempt: "/" };
      for (const [name, value] of Object.entries(cases)) {
        assert.throws(() => server({ [name]: value }), new RegExp(name));
      }
    });

    test("an unchanged session sets no cookie", async () => {
      const one = server();
      assert.deepEqual(await new Jar().send(one, () => {}), []);
      assert.deepEqual(await (await new Jar().visit(one, seen("ab"))).send(one, seen("ba")), []);
    });

    test("a read of stable writes sets no cookie, unless the middleware is strict", async () => {
      const stable = { stamp: 9, base: 9, clocks: {} };
      assert.deepEqual(await new Jar().send(server(), stable), []);
      assert.equal((await new Jar().send(server({ strict: true }), stable)).length, 1);
      assert.equal((await new Jar().send(server(), writes(stable))).length, 1);
    });

    test("a response for a shared cache has no cookie, or becomes private", async () => {
      const one = server();
      for (const { is_shared: isShared, ...given } of CACHING) {
        const read = await new Jar().send(one, seen("a"), {}, given);
        assert.equal(read.length, isShared ? 0 : 1, JSON.stringify(given));
        assert.equal(read.cacheControl, given["cache-control"]);
        const written = await new Jar().send(one, writes(seen("a")), {}, given);
        assert.equal(written.length, 1);
        if (isShared) assert.match(written.cacheControl, /^private(?!.*(public|s-maxage|private))/i);
        else assert.equal(written.cacheControl, given["cache-control"]);
      }
    });

    test("an exempt path reads the cookie, and sets none", async () => {
      const exempt = server({ exempt: ["/pa"] });
      const jar = await new Jar().visit(server(), seen("a"));
      assert.equal(await jar.writers(exempt), "a");
      assert.deepEqual(await jar.send(exempt, writes(seen("b"))), []);
      assert.equal((await jar.send(server({ exempt: ["/x"] }), seen("b"))).length, 2);
    });

    test("the parallel writes of one process lose nothing in any order, nor to reads", async () => {
      const one = server();
      const jar = await new Jar().visit(one, writes(seen("a")));
      const write = (writer) => jar.send(one, writes(seen(writer)));
      const responses = await Promise.all([..."bcdefg"].map(write));
      for (let read = 0; read < 100; read++) responses.push(await jar.send(server(), seen("a", 9)));
      const reversed = new Jar(jar).apply([...responses].reverse().flat());
      assert.equal(await reversed.writers(one), "abcdefg");
      assert.equal(await jar.apply(responses.flat()).writers(one), "abcdefg");
      assert.equal((await jar.visit(one, writes(seen("h")))).size, 1);
    });

    test("no burst at any number of processes takes the cookies beyond 8 KiB", async () => {
      for (const writers of ["a", "abcdefghijklmnopqrstuvwxyz"]) {
        const jar = await new Jar().visit(server(), seen("a"));
        const metadata = (at) => seen([...writers].map((it) => it.repeat(30)), 1e15 + at);
        const send = (_, at) => jar.send(server(), at % 2 ? metadata(at) : writes(metadata(at)));
        jar.apply((await Promise.all(Array.from({ length: 200 }, send))).flat());
        assert.ok([...jar].join("; ").length < 7000, `${jar.size} cookies`);
      }
    });

    test("after a call has found no node, others fail at once until one responds", async () => {
      let isDown = true;
      const world = new VirtualWorld();
      const node = world.node((_, response) => {
        response.writeHead(isDown ? 502 : 200, { "Causal-Metadata": "{}" });
        response.end(isDown ? "" : JSON.stringify({ value: 1, "causal-metadata": seen("") }));
      });
      const one = server({ session: new world.client.Session(node.url) });
      const read = () => new Jar().send(one, (causet) => causet.get("a"));
      await assert.rejects(read(), world.client.Unavailable);
      assert.ok(node.requests.length > 5);
      node.requests.length = 0;
      await assert.rejects(read(), /was not done: no node has responded since/);
      assert.equal(node.requests.length, 1, "only the probe");
      isDown = false;
      await read();
    });

    test("visitors without a cookie share nothing", async () => {
      const one = server();
      await new Jar().visit(one, writes(seen("a")));
      assert.equal(await (await new Jar().visit(one, writes(seen("b")))).writers(one), "b");
    });

    test("a cookie stays small, and keeps the newest writes", async (t) => {
      const warn = t.mock.method(console, "warn", () => {});
      const writers = Array.from({ length: 300 }, (_, at) => [`node-${at}.example.org`, at + 1]);
      const [one, clocks] = [server(), { "0/1": Object.fromEntries(writers) }];
      const headers = await new Jar().send(one, { stamp: 300, clocks });
      assert.ok(headers[0].length < 3200);
      assert.match(await new Jar().apply(headers).writers(one), /node-299/);
      assert.equal(warn.mock.callCount(), 1);
    });

    test("only the first request waits for a missing write, unless it is strict", async () => {
      let [stamp, downtime] = [7, {}];
      const world = new VirtualWorld();
      const node = world.node(({ headers }, response) => {
        const [metadata, missing] = [seen("a", stamp), seen("a", stamp).clocks];
        const error = "Causal dependencies not satisfied; try again later";
        const isWaived = headers.prefer?.includes("available");
        response.writeHead(isWaived ? 200 : 503, { "Retry-After": "1", "Causal-Metadata": "{}" });
        const members = isWaived ? { value: 1, "causal-metadata": metadata } : { error };
        response.end(JSON.stringify({ ...members, missing, ...downtime }));
      });
      const jar = new Jar();
      const read = async (options, deadline = 60) => {
        node.requests.length = 0;
        const session = new world.client.Session(node.url, { deadline });
        await jar.visit(server({ session, ...options }), async (causet) => {
          causet.restore(JSON.stringify(seen("a", stamp)));
          await causet.get("a");
          assert.ok(causet.mayBeStale);
        });
        return node.requests.map(({ headers }) => headers.prefer);
      };
      const waited = () => Math.round(node.requests.at(-1).at - node.requests[0].at);
      await read({ wait: 2 });
      assert.equal(waited(), 2000);
      assert.deepEqual(await read({ wait: 20 }), [undefined, "wait=1, available"]);
      await assert.rejects(read({ strict: true }, 1), world.client.Unsatisfied);
      stamp++;
      await read({ wait: 2 });
      assert.equal(waited(), 2000, "a later write gets a wait of its own");
      [stamp, downtime] = [stamp + 1, { "down-ms": 15000 }];
      await read({ wait: 5 });
      assert.equal(waited(), 0, "the writer has been down for longer than the wait");
    });
  });
}

test("the application's own cookies and headers stay, however it sets them", async (t) => {
  const ways = [
    (res) => res.setHeader("Set-Cookie", ["a=1", "b=2"]).setHeader("X-Own", "1"),
    (res) => res.writeHead(200, { "Set-Cookie": ["a=1", "b=2"], "X-Own": 1 }),
    (res) => res.writeHead(200, "Fine", ["Set-Cookie", "a=1", "set-cookie", "b=2", "X-Own", "1"]),
  ];
  const middleware = causalMiddleware(DEFAULTS);
  const server = createServer((req, res) => {
    middleware(req, res, () => {
      req.causet.restore(JSON.stringify(seen("a")));
      ways[req.url.slice(1)](res).end();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  for (const way of ways.keys()) {
    const { headers } = await fetch(`http://127.0.0.1:${server.address().port}/${way}`);
    const names = headers.getSetCookie().map((it) => it.split(/[=.]/)[0]);
    assert.deepEqual([names, headers.get("x-own")], [["a", "b", "causet"], "1"]);
  }
});
