// The Redis view: the sites and the queues, and the commands and clients of the serving node.

import { redis } from "./activity.js";
import { h } from "./dom.js";
import { age, count, duration, plural, sentence } from "./format.js";
import { monitor } from "./monitor.js";
import { keysLink } from "./route.js";
import { badge, figure, literal, loading, nodeName, notice, placeholder } from "./widgets.js";

/**
 * @typedef {import("./dom.js").Child} Child
 * @typedef {import("./activity.js").Report} Report
 * @typedef {NonNullable<typeof redis.activity>} Activity
 * @typedef {{id: string, title: string, hint?: Child, columns: string[], empty: string,
 *   rows: Array<{key: string | number, cells: Child[]}>}} Table
 */

const SLOW_ROWS_MAX = 20;
const NUMERIC = new Set(["Per second", "Mean", "99 % within", "Calls", "Took", "Count", "Length",
  "Database", "Idle", "Age"]);

/** @param {Table} table */
function tableCard({ id, title, hint, columns, empty, rows }) {
  const style = (/** @type {number} */ index) => NUMERIC.has(columns[index]) && "number";
  const head = columns.map((it, index) => h("th", { scope: "col", class: style(index) }, it));
  const body = rows.map(({ key, cells }) =>
    h("tr", { key }, cells.map((it, index) => h("td", { class: style(index) }, it))));
  return h("section.card", { id },
    h("header", {}, h("h2", {}, title), hint && h("span.hint", {}, hint)),
    rows.length === 0 ? h("p.empty", {}, empty)
      : h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body)));
}

/** @param {number | null} seconds */
function latency(seconds) {
  return seconds !== null && seconds < 0.001 ? `${count(seconds * 1e6)} µs` : duration(seconds);
}

/** @param {string} key */
function keyLink(key) {
  return h("a", { href: keysLink({ prefix: key }) }, literal(key));
}

/** @param {Activity} activity @param {Report} report */
function summary(activity, { connected, blocked, hits, misses }) {
  const rates = activity.commands().map((it) => it.rate);
  const rate = rates.includes(null) ? null : rates.reduce((sum, it) => Number(sum) + Number(it), 0);
  const lookups = hits + misses;
  return h("section.card.wide", { id: "redis-summary" }, h("dl.figures", {},
    figure("Commands per second", count(rate)),
    figure("Clients", count(connected)),
    figure("Blocked clients", count(blocked)),
    figure("Hit rate", lookups > 0 ? `${count((100 * hits) / lookups)} %` : "No reads ran here")));
}

/** @param {import("./monitor.js").HomeGroup} group */
function protection({ protected: isProtected, remedy }) {
  return isProtected !== null && h("div.stack", {},
    isProtected ? badge("good", "Protected") : badge("warn", "Not protected"),
    remedy && h("span.hint", {}, sentence(remedy)));
}

function sites() {
  const rows = (monitor.status?.["redis-homes"] ?? []).map((it) => ({
    key: String(it.site),
    cells: [
      it.site ?? "Global keys",
      it.homes.length > 0 ? h("div.stack", {}, it.homes.map(nodeName)) : "None",
      h("div.stack", {}, it.nodes.map(nodeName)),
      h("div.stack", {}, it.roster.map(nodeName),
        it.witness && h("span", {}, nodeName(it.witness), h("span.hint", {}, " (witness)"))),
      protection(it),
    ],
  }));
  return h("div.wide", {}, tableCard({
    id: "redis-sites", title: "Sites", hint: "a protected site survives any one failure", rows,
    columns: ["Site", "Home", "Nodes", "Roster", "Protection"],
    empty: monitor.status ? "No node has a Redis port." : "Asking the cluster…",
  }));
}

function databases() {
  const rows = (monitor.status?.["redis-databases"] ?? []).map(({ database, role }) =>
    ({ key: database, cells: [database, role] }));
  return tableCard({
    id: "redis-databases", title: "Databases", hint: "the others merge, and are never evicted",
    columns: ["Number", "Role"], rows,
    empty: monitor.status ? "No database has a role by --redis-db." : "Asking the cluster…",
  });
}

/** @param {Activity} activity @param {Report} report */
function queues({ queues: { found, isForbidden } }, report) {
  const rows = (found ?? []).map(({ key, type, length }) =>
    ({ key, cells: [keyLink(key), type, count(length)] }));
  let empty = found ? "No jobs are waiting." : "Searching…";
  if (isForbidden) empty = "This token may not read the queues.";
  if (report["queue-prefixes"].length === 0) empty = "Queues need a role by --redis-db.";
  return tableCard({
    id: "redis-queues", title: "Queues", columns: ["Key", "Type", "Length"], rows, empty,
  });
}

/** @param {Activity} activity */
function commands(activity) {
  const rows = activity.commands().map(({ name, rate, mean, tail, calls }) =>
    ({ key: name, cells: [name, count(rate), latency(mean), latency(tail), count(calls)] }));
  return tableCard({
    id: "redis-commands", title: "Commands", hint: "the last 10 s", rows,
    columns: ["Command", "Per second", "Mean", "99 % within", "Calls"], empty: "None so far.",
  });
}

/** @param {Report} report */
function errors(report) {
  const all = Object.entries(report.commands).flatMap(([name, totals]) =>
    Object.entries(totals.errors).map(([code, times]) => ({ name, code, times })));
  const rows = all.sort((a, b) => b.times - a.times).map(({ name, code, times }) =>
    ({ key: `${name} ${code}`, cells: [name, code, count(times)] }));
  return tableCard({
    id: "redis-errors", title: "Refused and failed commands", hint: "since the node's start", rows,
    columns: ["Command", "Error", "Count"], empty: "None so far.",
  });
}

/** @param {string} name @param {string} address */
function clientName(name, address) {
  return h("div.stack", {}, name && literal(name), h("span", { class: name && "hint" }, address));
}

/** @param {Report} report */
function slowLog(report) {
  const rows = report.slow.slice(0, SLOW_ROWS_MAX).map((it) => ({
    key: it.id,
    cells: [
      new Date(it["time-ms"]).toTimeString().slice(0, 8),
      latency(it.microseconds / 1e6),
      h("div.stack", {}, it.command, it.scripts.map((sha) => h("span.hint.literal", {}, sha)),
        it["further-commands"] > 0 &&
          h("span.hint", {}, `with ${plural(it["further-commands"], "other command")}`)),
      h("div.stack", {}, it.keys.map(keyLink)),
      clientName(it["client-name"], it.client),
    ],
  }));
  return h("div.wide", {}, tableCard({
    id: "redis-slow", title: "Slow commands", hint: `from ${report["slow-ms"]} ms, latest first`,
    columns: ["Time", "Took", "Command", "Keys", "Client"], rows, empty: "None so far.",
  }));
}

/** @param {Report} report */
function clients({ clients: listed, connected }) {
  const rows = listed.map((it) => ({
    key: it.id,
    cells: [
      clientName(it.name, it.address),
      it.user,
      [it.command, " ", it.blocked && badge("idle", "Blocked"),
        it.subscriptions > 0 && badge("idle", plural(it.subscriptions, "subscription"))],
      it.database,
      age(it["idle-ms"] / 1000),
      age(it["age-ms"] / 1000),
    ],
  }));
  return h("div.wide", {}, tableCard({
    id: "redis-clients", title: "Clients", rows, empty: "None is connected.",
    hint: connected > listed.length && `the ${listed.length} that were active last`,
    columns: ["Client", "Token", "Latest command", "Database", "Idle", "Age"],
  }));
}

export function redisView() {
  const { activity } = redis;
  const report = activity?.latest;
  if (activity?.failure?.status === 403) {
    return placeholder("This token may not monitor the cluster",
      ["This view needs the grant ", h("code", {}, "monitor"), "."]);
  }
  if (activity?.reports === null) {
    return placeholder("This node has no Redis port",
      ["Start it with ", h("code", {}, "--redis-port 6379"), "."]);
  }
  if (!activity || !report) return loading(activity?.failure?.text ?? "Asking the node…");
  return h("div.view.redis", { key: "redis" },
    h("header.toolbar", {}, h("h1", {}, "Redis"),
      h("span.hint", {}, "Commands and clients are those of the node that serves this page.")),
    activity.failure &&
      h("div.wide", {}, notice("warn", `${activity.failure.text}. Reconnecting…`)),
    summary(activity, report),
    sites(),
    databases(),
    queues(activity, report),
    commands(activity),
    errors(report),
    slowLog(report),
    clients(report));
}
