"""Takes applications through a cut and a rolling restart:

    scenario.py DIRECTORY EAST_REDIS_PORT WEST_REDIS_PORT APPLICATION...

mod.rs runs it, performs the events that it prints, and ends the servers that it starts.
"""

import sys
import time
import traceback
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from application import EAST, FOLDER, PYTHON_PACKAGES, REQUEST_ERRORS, WEST, Application
from behaviours import Behaviour, Caching, Limits, Locks, Logins, Messages, Tags
from gitea import Gitea, Renames
from mediawiki import MediaWiki
from oauth2_proxy import OAuth2Proxy, Refreshes
from queues import FRAMEWORKS, Jobs, Queue
from rspamd import Learning, Rspamd

import redis


def start(directory: Path, redis_ports: Sequence[int]) -> list[Behaviour]:
    """Starts the application that the directory is named after. Returns what the guide says of it."""
    name = directory.name
    if name in FRAMEWORKS:
        return [Jobs(Queue(directory, redis_ports))]
    if name == "gitea":
        gitea = Gitea(directory, redis_ports)
        return [Logins(gitea), Caching(gitea, "commits", validates=True), Renames(gitea)]
    if name == "mediawiki":
        wiki = MediaWiki(directory, redis_ports)
        return [Logins(wiki), Limits(wiki, "purge", adds_up=True), Caching(wiki, "parser", validates=True)]
    if name == "oauth2-proxy":
        proxy = OAuth2Proxy(directory, redis_ports)
        return [Logins(proxy), Refreshes(proxy)]
    if name == "rspamd":
        rspamd = Rspamd(directory, redis_ports)
        # The limiter's scripts read a bucket before they add to it, so they rewrite its count.
        return [Learning(rspamd), Limits(rspamd, "user", adds_up=False)]

    app = Application(directory, redis_ports)
    match name:
        case "laravel":
            app.serve_php(FOLDER / "laravel.php")
            limits = [Limits(app, "stock", adds_up=True), Limits(app, "redis", adds_up=True, initial=1)]
            return [Logins(app), *limits, Locks(app), Caching(app, "plain"), Caching(app, "tags")]
        case "django":
            app.serve(sys.executable, "-B", FOLDER / "django_app.py")
            caches = [Caching(app, "plain"), Caching(app, "cacheops", stays_stale=True)]
            return [Logins(app), Limits(app, "fixed", adds_up=True, initial=1), Locks(app), *caches, Messages(app)]
        case "flask":
            app.serve(sys.executable, "-B", FOLDER / "flask_app.py")
            sliding = Limits(app, "sliding-window-counter", adds_up=True, initial=1)
            windows = [Limits(app, it, adds_up=True) for it in ("fixed-window", "moving-window")]
            return [Logins(app), *windows, sliding]
        case "cashews":
            app.serve(sys.executable, "-B", FOLDER / "cashews_app.py", PYTHONPATH=str(PYTHON_PACKAGES))
            limits = [Limits(app, it, adds_up=True) for it in ("fixed", "sliding")]
            return [*limits, Caching(app, "tags", stays_stale=True), Tags(app)]
        case "symfony-phpredis" | "symfony-predis":
            app.serve_php(FOLDER / "symfony.php", CLIENT=name.removeprefix("symfony-"))
            limits = [Limits(app, it, adds_up=False) for it in ("fixed_window", "sliding_window", "token_bucket")]
            return [*limits, Locks(app), Caching(app, "sets", stays_stale=True), Caching(app, "versions")]
        case "rails":
            app.serve("/usr/bin/ruby", FOLDER / "rails.rb")
            return [Limits(app, "increment", adds_up=True), Caching(app, "plain")]
        case "action-cable":
            # It exits when its subscription is closed, so it needs a supervisor.
            app.serve("sh", "-c", 'while :; do /usr/bin/ruby "$0" cable; done', FOLDER / "rails.rb")
            return [Messages(app)]
    raise ValueError(f"unknown application: {name}")


def perform(event: str) -> None:
    print(event, flush=True)
    input()


class Scenario:
    def __init__(self, behaviours: list[Behaviour]) -> None:
        self.behaviours = behaviours
        self.has_failed = False

    def check(self, phase: str, *arguments: int) -> None:
        """A behaviour that fails is reported, and left out of the later phases."""
        for behaviour in list(self.behaviours):
            try:
                getattr(behaviour, phase)(*arguments)
            except (AssertionError, *REQUEST_ERRORS) as error:
                print(f"{behaviour.app.directory.name}: {behaviour}.{phase}: {error}", file=sys.stderr)
                print(behaviour.app.log.read_text()[-2500:], file=sys.stderr)
                if phase == "in_restart" and not isinstance(error, AssertionError):
                    continue
                traceback.print_exc(limit=4)
                self.behaviours.remove(behaviour)
                self.has_failed = True

    def restart_home(self, site: int) -> None:
        with ThreadPoolExecutor() as pool:
            restart = pool.submit(perform, "restart-east" if site == EAST else "restart-west")
            while not restart.done():
                self.check("in_restart", site)
                time.sleep(0.05)
            restart.result()

    def run(self, east_port: int) -> None:
        self.check("begin")
        perform("converge")
        self.check("before_cut")
        perform("converge")
        perform("cut")
        self.check("in_cut")
        perform("heal")
        perform("converge")
        self.check("after_heal")
        perform("converge")
        for database in 1, 2:
            with redis.Redis("127.0.0.1", east_port, db=database) as cache:
                cache.flushdb()
        perform("converge")
        self.check("after_flush")
        for site in EAST, EAST, WEST, WEST:
            perform("converge")
            self.restart_home(site)
            self.check("after_restart", site)


def main() -> None:
    directory, east, west, *names = sys.argv[1:]
    behaviours = []
    for name in names:
        try:
            behaviours += start(Path(directory, name), [int(east), int(west)])
        except AssertionError:
            print(Path(directory, name, "log").read_text(), file=sys.stderr)
            raise
    scenario = Scenario(behaviours)
    scenario.run(int(east))
    sys.exit(scenario.has_failed)


if __name__ == "__main__":
    main()
