"""Gitea, through its pages and its API. Both sites share the repositories and one SQLite database."""

import json
import re
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from application import EAST, PASSWORD, PROGRAMS, SITES, USERS, Application, Browser
from behaviours import Behaviour, expect

SETTINGS = """
WORK_PATH = {directory}
[session]
PROVIDER = redis
PROVIDER_CONFIG = {redis}/0
[cache]
ADAPTER = redis
HOST = {redis}/1
[global_lock]
SERVICE_TYPE = redis
SERVICE_CONN_STR = {redis}/0

[cache.last_commit]
COMMITS_COUNT = 0
[queue]
DATADIR = queues-{port}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
OFFLINE_MODE = true
DISABLE_SSH = true
[cron.update_checker]
ENABLED = false
[database]
DB_TYPE = sqlite3
SQLITE_TIMEOUT = 60000
SQLITE_JOURNAL_MODE = WAL
[indexer]
ISSUE_INDEXER_TYPE = db
[security]
INSTALL_LOCK = true
INTERNAL_TOKEN = only-for-this-test
[oauth2]
ENABLED = false
[log]
LEVEL = Warn
"""


class Gitea(Application):
    def __init__(self, directory: Path, redis_ports: Sequence[int]) -> None:
        super().__init__(directory, redis_ports)
        commands = []
        for site in SITES:
            file = directory / f"{site}.ini"
            redis = f"redis://127.0.0.1:{redis_ports[site]}"
            file.write_text(SETTINGS.format(directory=directory, redis=redis, port=self.ports[site]))
            # Gitea must run as an ordinary user.
            commands.append(["unshare", "--map-user=nobody", f"{PROGRAMS}/gitea", f"--config={file}"])
            self.serve_at(site, *commands[site], "web")
        for name in USERS:
            account = [f"--username={name}", f"--password={PASSWORD}", f"--email={name}@example.invalid"]
            self.run(*commands[EAST], "admin", "user", "create", *account, "--must-change-password=false")
        self.call(EAST, "POST", "user/repos", name="records", auto_init=True)
        self.blobs: dict[str, str] = {}

    def call(self, site: int, method: str, path: str, **body: object) -> Any:
        credentials = b64encode(f"ada:{PASSWORD}".encode()).decode()
        client = Browser({"Authorization": f"Basic {credentials}", "Content-Type": "application/json"})
        return json.loads(client.send(method, self.url(site, f"api/v1/{path}"), json.dumps(body).encode()))

    def submit(self, site: int, browser: Browser, path: str, **form: str) -> None:
        [token] = re.findall(r"csrfToken: '(.*?)'", browser.get(self.url(site, "explore/users")))
        browser.post(self.url(site, path), _csrf=token, **form)

    def login(self, site: int, browser: Browser, name: str) -> None:
        self.submit(site, browser, "user/login", user_name=name, password=PASSWORD)

    def user(self, site: int, browser: Browser) -> str:
        return "".join(re.findall(r"Signed in as <strong>(\w+)", browser.get(self.url(site, "explore/users"))))

    def logout(self, site: int, browser: Browser) -> None:
        self.submit(site, browser, "user/logout")

    def read(self, site: int, cache: str, record: str) -> str:
        """A record is a file, and its value is in the message of its last commit."""
        return " ".join(set(re.findall(rf"{record}=(\w+)", self.get(site, "ada/records"))))

    def write(self, site: int, cache: str, record: str, value: str) -> None:
        blob = self.blobs.get(record)
        change = {"content": b64encode(value.encode()).decode(), "message": f"{record}={value}", "sha": blob}
        reply = self.call(site, "PUT" if blob else "POST", f"repos/ada/records/contents/{record}", **change)
        self.blobs[record] = reply["content"]["sha"]


@dataclass
class Renames(Behaviour):
    """Gitea renames a repository under a lock."""

    app: Gitea = field(repr=False)

    def rename(self, site: int) -> None:
        for old, new in ("one", "other"), ("other", "one"):
            expect(self.app.call(site, "PATCH", f"repos/ada/{old}", name=new)["name"], new)

    def begin(self) -> None:
        self.app.call(EAST, "POST", "user/repos", name="one")

    def in_cut(self) -> None:
        for site in SITES:
            self.rename(site)

    def after_restart(self, site: int) -> None:
        self.rename(site)
