// Shares the browser's connections among the console's tabs.
//
// Over HTTP/1.1 a browser opens at most six connections to a host, and a watch holds one for good.
// So only the tabs that were used last are "in front" and may watch; other visible tabs poll, and
// hidden tabs send nothing. The tabs agree by broadcast, because Web Locks need HTTPS.

const FRONT_TABS = 2;

const channel = new BroadcastChannel("causet-console");
const id = Math.random();
let usedAt = 0;
/** The visible tabs that were used after this one. If one crashes, the next focus drops it. */
const newer = new Set();
/** @type {Array<() => void>} */
const listeners = [];
let announced = "";

/** @returns {"front" | "back" | "hidden"} */
export function tabRank() {
  if (usedAt === 0) return "hidden";
  return newer.size < FRONT_TABS ? "front" : "back";
}

/** @param {() => void} listener */
export function onTabRank(listener) {
  listeners.push(listener);
}

function announce() {
  if (announced === tabRank()) return;
  announced = tabRank();
  listeners.forEach((listener) => listener());
}

/** @param {boolean} isVisible */
function claim(isVisible) {
  usedAt = isVisible ? Date.now() : 0;
  newer.clear();
  channel.postMessage({ id, usedAt });
  announce();
}

channel.onmessage = (/** @type {MessageEvent} */ { data }) => {
  if (data.usedAt > usedAt || (data.usedAt === usedAt && data.id > id)) newer.add(data.id);
  else newer.delete(data.id);
  announce();
};

const update = () => claim(!document.hidden);
document.addEventListener("visibilitychange", update);
window.addEventListener("focus", update);
window.addEventListener("pageshow", update);
window.addEventListener("pagehide", () => claim(false));
update();
