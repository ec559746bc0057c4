"""Job queues with a producer and a worker at each site.

Each program serves `push/NAME/SECONDS` on PORT, or is a worker if it gets the argument `work`. It
uses the database REDIS_DATABASE. A job appends its name to the file `done`.
"""

import itertools
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from application import EAST, FOLDER, SITES, Application, until
from behaviours import Behaviour, expect

FRAMEWORKS = ("celery", "rq", "arq", "dramatiq", "bullmq", "sidekiq", "laravel-phpredis", "laravel-predis")
# mod.rs assigns these databases to east and west.
DATABASES = (3, 4)
# scripts/redis-libraries installs them. Celery is among the web tools.
PACKAGES = FOLDER.parents[2] / "target/redis-queues"
ARQ_PACKAGES = FOLDER.parents[2] / "target/redis-arq"
BATCH = 30
# Shell commands that run a worker. Some workers exit when their connection closes.
SUPERVISED = 'while :; do "$@" work; sleep 1; done'
UNSUPERVISED = 'exec "$@" work >worker.log 2>&1'


class Queue(Application):
    def __init__(
        self,
        directory: Path,
        redis_ports: Sequence[int],
        sites: Sequence[int] = SITES,
        launcher: str = SUPERVISED,
        databases: Sequence[int] = DATABASES,
    ) -> None:
        super().__init__(directory, redis_ports)
        self.done = directory / "done"
        self.done.touch()
        self.workers = {}
        packages = ARQ_PACKAGES if directory.name == "arq" else PACKAGES
        for site in sites:
            variables = {"REDIS_DATABASE": str(databases[site]), "PYTHONPATH": f"{packages}:{FOLDER}"}
            program: list[str | Path]
            match directory.name:
                case "laravel-phpredis" | "laravel-predis":
                    variables["CLIENT"] = directory.name.removeprefix("laravel-")
                    program = ["php", FOLDER / "laravel_queue.php"]
                    server = ["php", "-q", "-S", f"127.0.0.1:{self.ports[site]}", *program[1:]]
                case "sidekiq":
                    program = server = ["/usr/bin/ruby", FOLDER / "sidekiq.rb"]
                case name:
                    program = server = [sys.executable, "-B", FOLDER / "queues_app.py", name]
            self.serve_at(site, *server, **variables)
            self.workers[site] = self.spawn(site, "sh", "-c", launcher, "sh", *program, **variables)

    def runs(self) -> Counter[str]:
        return Counter(self.done.read_text().split())


class Jobs(Behaviour):
    """Each accepted job runs once, and no other runs twice."""

    app: Queue

    def push(self, site: int, seconds: int = 0) -> None:
        name = f"job{next(self.numbers)}"
        self.app.get(site, f"push/{name}/{seconds}")
        self.accepted.add(name)

    def push_batch(self, site: int) -> None:
        for index in range(BATCH):
            self.push(site, 2 if index % 5 == 0 else 0)

    def await_all(self) -> None:
        until("all accepted jobs have run", lambda: self.accepted <= set(self.app.runs()))
        expect([name for name, count in self.app.runs().items() if count > 1], [])

    def use_both_sites(self) -> None:
        for site in SITES:
            self.push_batch(site)
        self.await_all()

    def begin(self) -> None:
        self.numbers = itertools.count()
        self.accepted: set[str] = set()
        self.push_batch(EAST)

    def before_cut(self) -> None:
        self.use_both_sites()
        for site in SITES:
            self.push(site, 8)

    def in_cut(self) -> None:
        self.use_both_sites()

    def after_heal(self) -> None:
        self.use_both_sites()

    def in_restart(self, site: int) -> None:
        self.push(site)

    def after_restart(self, site: int) -> None:
        self.await_all()
        print(f"{self.app.directory.name}: {len(self.accepted)} jobs have run once", file=sys.stderr)
