// Asks for a token.

import { access, setToken } from "./access.js";
import { focus, h, redraw } from "./dom.js";
import { VERBATIM, button, notice, onEnter, typed } from "./widgets.js";

let draft = "";
let mistake = "";

function submit() {
  const token = draft.trim();
  if (!/^[\w.~+/-]+=*$/.test(token)) {
    mistake = token ? "A token has no spaces or unusual characters." : "Enter a token.";
    focus("token");
    return;
  }
  draft = mistake = "";
  setToken(token);
  focus("main");
}

/** @param {Event} event */
function oninput(event) {
  draft = typed(event);
  redraw();
}

export function signInView() {
  const problem = mistake || (access.token && "The node does not know that token.");
  return h("section.card.sign-in", { key: "sign-in" },
    h("img", { src: "console/icon.svg", alt: "", width: 44, height: 44 }),
    h("h1", {}, "This cluster needs a token"),
    h("p.muted", {}, "The token stays in this tab until you close the tab or forget the token."),
    h("label.field", {}, "Token",
      h("input", {
        ...VERBATIM, id: "token", type: "password", value: draft,
        oninput, onkeydown: onEnter(submit),
      })),
    problem ? notice("bad", problem) : null,
    button("Continue", submit, { id: "use-token", class: "primary" }),
    h("p.hint", {}, "An operator makes tokens with ", h("code", {}, "causet token add"),
      ". The cluster's state needs the grant ", h("code", {}, "monitor"), ", and keys need ",
      h("code", {}, "read"), " or ", h("code", {}, "write"), "."));
}
