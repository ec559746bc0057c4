// The console's entry point: the frame of the page, and the choice of a view.

import { access, onAccess, setToken } from "./access.js";
import { followRedis } from "./activity.js";
import { causalityView } from "./causality-view.js";
import { clusterView } from "./cluster-view.js";
import { focus, h, mount, redraw } from "./dom.js";
import { followRoute, keysView, keysViewLink } from "./keys-view.js";
import { monitor, refreshStatus, runMonitor } from "./monitor.js";
import { redisView } from "./redis-view.js";
import { route } from "./route.js";
import { signInView } from "./sign-in.js";
import { onTabRank } from "./tabs.js";
import { usageView } from "./usage-view.js";
import { followUsage } from "./usage.js";
import { badge, button, loading, notice, placeholder } from "./widgets.js";

const VIEWS = [
  { id: "cluster", title: "Cluster", draw: () => withStatus(clusterView) },
  { id: "keys", title: "Keys", draw: keysView },
  { id: "redis", title: "Redis", draw: redisView },
  { id: "usage", title: "Usage", draw: usageView },
  { id: "causality", title: "Causality", draw: () => withStatus(causalityView) },
];

function currentView() {
  return VIEWS.find(({ id }) => id === route().view) || VIEWS[0];
}

function isForbidden() {
  return monitor.failure !== null && monitor.failure.status === 403;
}

/**
 * Draws a view that needs the cluster's status, or says why there is none.
 * @param {(status: import("./monitor.js").Status) => import("./dom.js").Tag} view
 */
function withStatus(view) {
  if (monitor.status) return view(monitor.status);
  if (!monitor.failure) return loading("Asking the cluster…");
  if (!isForbidden()) {
    return placeholder("No word from the cluster", `${monitor.failure.text}. Reconnecting…`);
  }
  return placeholder("This token may not monitor the cluster",
    ["This view needs the grant ", h("code", {}, "monitor"), ". You can still browse your keys."],
    h("div.actions", {}, h("a.button.primary", { href: "#/keys" }, "Browse keys"),
      button("Try again", refreshStatus)));
}

function health() {
  const { status, failure } = monitor;
  if (access.needsToken || isForbidden()) return null;
  if (failure) return badge("warn", "Reconnecting");
  if (!status) return badge("idle", "Connecting");
  return status.well ? badge("good", "Well") : badge("bad", "Not well");
}

function forgetToken() {
  setToken("");
  // The page still holds what the token has read.
  location.reload();
}

function header() {
  const links = VIEWS.map((view) => {
    const current = view === currentView() && "page";
    const href = view.id === "keys" ? keysViewLink() : `#/${view.id}`;
    return h("a", { href, "aria-current": current }, view.title);
  });
  return h("header.top", {}, h("div.top-row", {},
    button("Skip to content", () => focus("main"), { class: "skip" }),
    h("a.brand", { href: "#/cluster" },
      h("img", { src: "console/icon.svg", alt: "", width: 26, height: 26 }), "causet"),
    !access.needsToken && h("nav", { "aria-label": "Views" }, links),
    h("div.top-end", {},
      monitor.status && h("span.asked", { title: "The node that serves this page" },
        monitor.status.asked),
      h("span", { id: "health", role: "status" }, health()),
      access.token !== "" &&
        button("Forget token", forgetToken, { id: "forget-token", class: "small" }))));
}

function page() {
  const { status, failure } = monitor;
  const view = currentView();
  const isStale = status && failure && !access.needsToken;
  const title = `${access.needsToken ? "Token" : view.title} · causet`;
  if (document.title !== title) document.title = title;
  return [
    header(),
    h("main", { id: "main", tabindex: -1, class: isStale && view.id !== "keys" && "stale" },
      access.needsToken ? signInView() : view.draw()),
    isStale && h("div.toast", { id: "offline" }, notice("warn",
      `${failure.text}. This is the state at `,
      new Date(status["time-ms"]).toTimeString().slice(0, 8), ". Reconnecting…")),
  ];
}

function update() {
  followRoute();
  followUsage();
  followRedis();
  redraw();
}

window.addEventListener("hashchange", update);
onAccess(update);
onTabRank(update);
mount(/** @type {Element} */ (document.getElementById("app")), page);
update();
runMonitor();
