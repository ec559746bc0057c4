"""Debian's MediaWiki, through its API. Both sites share one SQLite database."""

import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from application import FOLDER, PASSWORD, USERS, Application, Browser

ROOT = Path("/usr/share/mediawiki")
SETTINGS = str(FOLDER / "mediawiki.php")


class MediaWiki(Application):
    def __init__(self, directory: Path, redis_ports: Sequence[int]) -> None:
        super().__init__(directory, redis_ports)
        flags = ["--dbtype=sqlite", f"--dbpath={directory}", f"--confpath={directory}", "--skins=Vector"]
        flags += [f"--server=http://127.0.0.1:{self.ports[0]}", "--scriptpath=", f"--pass={PASSWORD}"]
        self.run("php", ROOT / "maintenance/install.php", *flags, "Wiki", "Admin")
        for name in USERS:
            self.run("php", ROOT / "maintenance/createAndPromote.php", name, PASSWORD, MW_CONFIG_FILE=SETTINGS)
        self.serve_php("-t", ROOT, MW_CONFIG_FILE=SETTINGS)

    def call(self, site: int, browser: Browser, action: str, **form: str) -> Any:
        reply = json.loads(browser.post(self.url(site, "api.php"), action=action, format="json", **form))
        if "error" in reply:
            raise OSError(reply)
        return reply

    def token(self, site: int, browser: Browser, kind: str) -> str:
        return str(self.call(site, browser, "query", meta="tokens", type=kind)["query"]["tokens"][f"{kind}token"])

    def login(self, site: int, browser: Browser, name: str) -> None:
        form = {"logintoken": self.token(site, browser, "login"), "loginreturnurl": self.url(site, "")}
        self.call(site, browser, "clientlogin", username=name, password=PASSWORD, **form)

    def user(self, site: int, browser: Browser) -> str:
        # A session's first token of a kind makes MediaWiki save it.
        user = self.call(site, browser, "query", meta="userinfo|tokens", type="createaccount")["query"]["userinfo"]
        return "" if "anon" in user else str(user["name"]).lower()

    def logout(self, site: int, browser: Browser) -> None:
        self.call(site, browser, "logout", token=self.token(site, browser, "csrf"))

    def admits(self, site: int, limiter: str, client: int) -> bool:
        browser = Browser({"X-Forwarded-For": f"198.51.100.{client}"})
        return "purged" in self.call(site, browser, limiter, titles="Main Page")["purge"][0]

    def read(self, site: int, cache: str, record: str) -> str:
        html = self.call(site, Browser(), "parse", page=record)["parse"]["text"]["*"]
        return "".join(re.findall(r"value=(\w+)", html))

    def write(self, site: int, cache: str, record: str, value: str) -> None:
        self.call(site, Browser(), "edit", title=record, text=f"value={value}", token="+\\")
