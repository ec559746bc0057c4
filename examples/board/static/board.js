// Shows the board, and reads it again after each change. Users' text goes only into `textContent`.

/**
 * @typedef {{name?: string, about?: string}} Profile
 * @typedef {{author: string, text: string}} Quoted
 * @typedef {Quoted & {id: string, time_ms: number, reply_to: string | null, likes: string[],
 *   profile: Profile, quoted: Quoted | null}} Post
 * @typedef {{site: string, me: string | null, profile: Profile, comments: Post[],
 *   may_be_stale: boolean}} Board
 */

/** @param {string} selector @param {ParentNode} within @returns {any} */
const $ = (selector, within = document) => within.querySelector(selector);

/** @type {Board | null} */
let shown = null;
/** @type {string | null} */
let replyTo = null;
let [isReading, isOutdated, isCutOff] = [false, false, false];

/** @param {string} method @param {string} path @param {object} [body] */
async function call(method, path, body) {
  const slow = setTimeout(() => ($("#waiting").hidden = false), 1000);
  try {
    const headers = { "Content-Type": "application/json" };
    const response = await fetch(`/api/${path}`, { method, headers, body: JSON.stringify(body) });
    const result = await response.json();
    if (response.ok) return result;
    throw new Error(typeof result.detail === "string" ? result.detail : "That input is not valid.");
  } finally {
    clearTimeout(slow);
    $("#waiting").hidden = true;
  }
}

/**
 * Returns whether the change has succeeded.
 * @param {string} method @param {string} path @param {object} [body]
 */
async function change(method, path, body) {
  const error = await call(method, path, body).then(() => null, (cause) => cause);
  const isLost = error instanceof TypeError;
  $("#error").textContent = isLost ? "The site did not respond. Please try again." : error?.message;
  $("#error").hidden = !error;
  refresh();
  return !error;
}

/** Only one read runs at a time, so an older board never replaces a newer one. */
async function refresh() {
  isOutdated = true;
  if (isReading) return;
  isReading = true;
  while (isOutdated) {
    isOutdated = false;
    await call("GET", "board").then(show, () => setTimeout(refresh, 1000));
  }
  isReading = false;
}

/** @param {Board} board */
function show(board) {
  const before = shown;
  shown = board;
  if (JSON.stringify(board) === JSON.stringify(before)) return;
  $("#stale").hidden = !board.may_be_stale;
  $("#login").hidden = Boolean(board.me);
  $("#compose").hidden = $("#profile").hidden = !board.me;
  $("#empty").hidden = board.comments.length > 0;
  $("#me").textContent = `@${board.me}`;
  // A default value does not replace what the user is typing.
  $("#profile [name=name]").defaultValue = board.profile.name ?? "";
  $("#profile [name=about]").defaultValue = board.profile.about ?? "";
  $("#comments").replaceChildren(...board.comments.map((post) => card(post, board.me)));
  showSite();
}

function showSite() {
  if (!shown) return;
  $("#site").textContent = `Served by ${shown.site}${isCutOff ? ", on its own" : ""}`;
  $("#site").classList.toggle("alone", isCutOff);
}

/** @param {Quoted | null} post */
const quotation = (post) => (post ? `@${post.author}: ${post.text}` : "(missing)");

/** @param {Post} post @param {string | null} me */
function card(post, me) {
  const item = $("#comment").content.firstElementChild.cloneNode(true);
  const liked = post.likes.includes(me ?? "");
  const texts = {
    ".avatar": post.author[0].toUpperCase(),
    ".name": post.profile.name || post.author,
    ".author": `@${post.author}`,
    "time": new Date(post.time_ms).toLocaleTimeString([], { timeStyle: "short" }),
    ".about": post.profile.about ?? "",
    ".quote": post.reply_to ? quotation(post.quoted) : "",
    ".text": post.text,
    ".count": post.likes.length,
  };
  for (const [selector, text] of Object.entries(texts)) $(selector, item).textContent = text;
  const hue = [...post.author].reduce((sum, it) => (sum * 47 + it.charCodeAt(0)) % 360, 0);
  item.style.setProperty("--hue", hue);
  const [like, reply] = [$(".like", item), $(".reply", item)];
  like.disabled = reply.disabled = !me;
  like.title = post.likes.join(", ");
  like.ariaPressed = liked;
  like.onclick = () => change("PUT", `comments/${post.id}/like`, { liked: !liked });
  reply.onclick = () => startReply(post);
  return item;
}

/** @param {Post | null} post */
function startReply(post) {
  replyTo = post?.id ?? null;
  $("#replying").hidden = !post;
  $("#replying span").textContent = quotation(post);
  $("#compose textarea").focus();
}

/** @param {string} selector @param {(form: HTMLFormElement) => Promise<boolean>} submit */
function onSubmit(selector, submit) {
  const [form, button] = [$(selector), $(`${selector} .primary`)];
  form.onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    button.disabled = true;
    if (await submit(form)) form.reset();
    button.disabled = false;
  };
}

onSubmit("#login", (form) => change("POST", "login", { name: form.user.value.toLowerCase() }));
onSubmit("#compose", async (form) => {
  const isPosted = await change("POST", "comments", { text: form.text.value, reply_to: replyTo });
  if (isPosted) startReply(null);
  return isPosted;
});
onSubmit("#profile", (form) => {
  const edited = [...form.querySelectorAll("input")].filter((it) => it.value !== it.defaultValue);
  return change("PATCH", "profile", Object.fromEntries(edited.map((it) => [it.name, it.value])));
});
$("#cancel-reply").onclick = () => startReply(null);
$("#logout").onclick = () => change("DELETE", "login");

new EventSource("/api/events").onmessage = ({ data }) => {
  const { kind, unreachable } = JSON.parse(data);
  // A missing write may arrive without an event, if it is not under the watched prefix.
  if (kind !== "synced" || (shown?.may_be_stale && !unreachable)) refresh();
  if (kind === "synced") isCutOff = unreachable > 0;
  showSite();
};
refresh();
