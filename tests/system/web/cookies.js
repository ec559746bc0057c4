// The steps of cookies.rs that run in the page. `sites` has the URLs of each site's servers.

async function call(url, method, path, query, credentials = "include") {
  const target = `${url}/${path}?${new URLSearchParams(query)}`;
  const response = await fetch(target, { method, credentials, cache: "no-store" });
  if (!response.ok) throw new Error(`${target}: ${response.status} ${await response.text()}`);
  return response.json();
}

const put = (url, key, credentials) => call(url, "POST", "put", { key, value: key }, credentials);

async function finds(url, key, credentials) {
  const { value, stale } = await call(url, "GET", "get", { key }, credentials);
  return value === key && !stale;
}

/** Returns a server of each site. 32 rounds pair each kind with each, in both directions. */
function pair(sites, round) {
  const [here, there] = round % 2 ? sites : [...sites].reverse();
  return [here[(round >> 1) % here.length], there[(round >> 3) % there.length]];
}

const decode = (text) => atob(text.replaceAll("-", "+").replaceAll("_", "/"));
const encode = (text) => btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

globalThis.steps = {
  put,
  finds,

  async findsLogin(sites, round, credentials) {
    const [[here, there], key] = [pair(sites, round), `login-${credentials}-${round}`];
    await put(here, key, credentials);
    return finds(there, key, credentials);
  },

  /** The parallel request changes the session too, and its response comes last. */
  async findsCommentDespiteFetch(sites, round) {
    const [[here, there], key] = [pair(sites, round), `comment-${round}`];
    await put(here, `news-${round}`, "omit");
    const beside = call(here, "GET", "get", { key: `news-${round}`, pause: 15 });
    await Promise.all([beside, put(here, key)]);
    return finds(there, key);
  },

  async findsParallelWrites(sites, count) {
    const keys = Array.from({ length: count }, (_, at) => `parallel-${at}`);
    await Promise.all(keys.map((key, at) => put(pair(sites, at)[0], key)));
    const found = await Promise.all(keys.map((key, at) => finds(pair(sites, at)[1], key)));
    return found.every(Boolean);
  },

  stampOf: (cookie) => JSON.parse(decode(cookie.split(".")[2]))[0].stamp,

  /** Moves all timestamps ahead. A timestamp counts 1,024 steps in a millisecond. */
  movedAhead(cookie, seconds) {
    const parts = cookie.split(".");
    const later = (timestamp) => Number(timestamp) + seconds * 1000 * 1024;
    parts[2] = encode(decode(parts[2]).replace(/(?<=:)\d{16}/g, later));
    return parts.join(".");
  },
};
