// The web server of tests/system/web/servers.rs, with the middleware that KIND names.

import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import { Session } from "../causet.js";
import { causalHandler, causalMiddleware } from "../web/index.js";

const { PORT, NODE, KIND, POLICY } = process.env;
const session = new Session(NODE, { deadline: 60 });
const options = { session, secret: "one for all servers", strict: POLICY === "Strict" };

async function serve(causet, { pathname, searchParams }) {
  const { key, value, pause } = Object.fromEntries(searchParams);
  if (pathname === "/put") return causet.put(key, value);
  const entry = await causet.get(key);
  await sleep(Number(pause ?? 0));
  return { value: entry?.value ?? null, stale: causet.mayBeStale };
}

function cacheControl({ searchParams }) {
  return searchParams.has("cache") ? { "Cache-Control": searchParams.get("cache") } : {};
}

const middleware = causalMiddleware(options);
const handler = causalHandler(options, async (request, causet) => {
  const url = new URL(request.url);
  return Response.json(await serve(causet, url), { headers: cacheControl(url) });
});

createServer(async (req, res) => {
  const url = new URL(req.url, "http://localhost");
  res.setHeader("Access-Control-Allow-Origin", req.headers.origin ?? "*");
  res.setHeader("Access-Control-Allow-Credentials", "true");
  if (KIND === "Express") {
    middleware(req, res, async () => {
      const body = JSON.stringify(await serve(req.causet, url));
      res.writeHead(200, { ...cacheControl(url), "Content-Length": body.length }).end(body);
    });
  } else {
    const response = await handler(new Request(url, { method: req.method, headers: req.headers }));
    res.setHeader("Set-Cookie", response.headers.getSetCookie());
    const directives = response.headers.get("Cache-Control");
    if (directives) res.setHeader("Cache-Control", directives);
    res.end(await response.text());
  }
}).listen(PORT, "127.0.0.1");
