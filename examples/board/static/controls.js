// The bar that cuts the link and kills a site. sites.py serves it, so it outlives both sites.

/** @param {any} element @param {string} path @param {boolean} isUp @param {string} label */
function showSwitch(element, path, isUp, label) {
  const button = element.querySelector("button");
  const headers = { "Content-Type": "application/json" };
  element.classList.toggle("down", !isUp);
  button.textContent = label;
  button.onclick = () => fetch(path, { method: "PUT", headers, body: `${!isUp}` }).then(update);
}

async function update() {
  const { link, sites } = await (await fetch("state")).json();
  showSwitch(document.querySelector("#link"), "link", link, `${link ? "Cut" : "Heal"} the link`);
  document.querySelectorAll(".site").forEach((element, index) => {
    const { name, port, up } = sites[index];
    const href = `//${location.hostname}:${port}/`;
    Object.assign(element.children[0], { href, textContent: name, title: `Go to ${name}` });
    showSwitch(element, `sites/${name}`, up, up ? "Kill" : "Start");
  });
}

update();
setInterval(update, 1000);
