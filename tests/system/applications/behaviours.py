"""What users expect of logins, limits, locks, caches and messages in each phase of the scenario."""

import itertools
from dataclasses import dataclass, field

from application import EAST, SITES, WEST, Application, Browser, at_once, until

# Every limiter admits this many requests of a client, in a window that outlasts the test.
LIMIT = 10


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


@dataclass
class Behaviour:
    """The methods are the phases, in their order. The sites converge between them, unless cut."""

    app: Application = field(repr=False)

    def begin(self) -> None:
        """Uses only east."""

    def before_cut(self) -> None:
        """Finds east's writes at west."""

    def in_cut(self) -> None:
        """Uses both sites, which cannot reach each other."""

    def after_heal(self) -> None:
        """Checks how the sites have merged."""

    def after_flush(self) -> None:
        """Runs once the operator has emptied the caches' databases."""

    def in_restart(self, site: int) -> None:
        """Runs repeatedly while the site's home restarts. A request may fail, but never wrongly succeed."""

    def after_restart(self, site: int) -> None:
        """Runs each time that a node of the site has returned."""


class Logins(Behaviour):
    def login(self, site: int, name: str) -> Browser:
        browser = Browser()
        self.app.login(site, browser, name)
        expect(self.app.user(site, browser), name)
        return browser

    def begin(self) -> None:
        self.ada = self.login(EAST, "ada")
        # Only copies of this browser make requests, so that it keeps its cookie after the logout.
        self.bob = self.login(EAST, "bob")

    def before_cut(self) -> None:
        expect(self.app.user(WEST, self.ada), "ada")

    def in_cut(self) -> None:
        self.app.logout(EAST, self.bob.copy())
        expect(self.app.user(WEST, self.bob.copy()), "" if self.app.is_control else "bob")
        for site in SITES:
            expect(self.app.user(site, self.ada), "ada")
        self.eve = self.login(WEST, "eve")

    def after_heal(self) -> None:
        for site in SITES:
            self.after_restart(site)

    def in_restart(self, site: int) -> None:
        expect(self.app.user(site, self.bob.copy()), "")
        # Some applications hide a broken connection behind an anonymous page.
        if not self.app.user(site, self.ada.copy()):
            raise ConnectionError("the session was not read")

    def after_restart(self, site: int) -> None:
        users = [self.app.user(site, it) for it in (self.ada, self.bob.copy(), self.eve)]
        expect(users, ["ada", "", "eve"])


@dataclass
class Limits(Behaviour):
    limiter: str
    # If false, a heal keeps only the count of the site that wrote last.
    adds_up: bool
    # The value that a window's first request sets. It counts once if both sites set it.
    initial: int = 0

    def spend(self, site: int, client: int, count: int) -> None:
        # Laravel can lose a count among the first requests of a window, also with Redis.
        assert self.app.admits(site, self.limiter, client)
        assert all(at_once(count - 1, lambda: self.app.admits(site, self.limiter, client)))

    def exhaust(self, site: int, client: int) -> int:
        """Returns the number of requests that the client had left."""
        for count in range(LIMIT + 1):
            if not self.app.admits(site, self.limiter, client):
                return count
        raise AssertionError("there is no limit")

    def begin(self) -> None:
        self.clients = itertools.count(1)
        self.blocked, self.early, self.late, self.steady = itertools.islice(self.clients, 4)
        self.spend(EAST, self.blocked, 6)
        self.spend(EAST, self.early, 2)

    def before_cut(self) -> None:
        expect(self.exhaust(WEST, self.blocked), LIMIT - 6)

    def in_cut(self) -> None:
        greedy = next(self.clients)
        self.spend(EAST, greedy, LIMIT)
        expect(self.exhaust(EAST, greedy), 0)
        expect(self.exhaust(WEST, greedy), 0 if self.app.is_control else LIMIT)
        for client in self.early, self.late:
            self.spend(EAST, client, 2)
            self.spend(WEST, client, 3)

    def after_heal(self) -> None:
        counted = 2 + 3 if self.adds_up or self.app.is_control else 3
        left = [self.exhaust(EAST, self.early), self.exhaust(WEST, self.late)]
        lost = 0 if self.app.is_control else self.initial
        expect(left, [LIMIT - 2 - counted, LIMIT - counted + lost])

    def after_flush(self) -> None:
        self.spend(EAST, self.steady, LIMIT - 2)

    def after_restart(self, site: int) -> None:
        expect([self.exhaust(site, self.blocked), self.exhaust(site, self.steady)], [0, 2])
        self.steady = next(self.clients)
        self.spend(site, self.steady, LIMIT - 2)


class Locks(Behaviour):
    def contend(self, site: int, name: str) -> str:
        tokens = [it for it in at_once(4, lambda: self.app.lock(site, name)) if it]
        expect(len(tokens), 1)
        return tokens[0]

    def pass_on(self, site: int) -> None:
        expect(self.app.lock(site, "held"), "")
        self.app.unlock(site, "held", self.token)
        self.token: str = self.contend(site, "held")

    def begin(self) -> None:
        self.token = self.contend(EAST, "held")

    def before_cut(self) -> None:
        self.pass_on(WEST)

    def in_cut(self) -> None:
        for site in SITES:
            expect(self.app.lock(site, "held"), "")
            for _ in range(2):
                self.app.unlock(site, "brief", self.contend(site, "brief"))
        self.holders = [self.app.lock(site, "both") for site in SITES]
        expect([bool(it) for it in self.holders], [True, not self.app.is_control])

    def after_heal(self) -> None:
        self.contend(EAST, "brief")
        self.pass_on(EAST)
        expect([self.app.lock(site, "both") for site in SITES], ["", ""])
        for token in filter(None, self.holders):
            self.app.unlock(WEST, "both", token)
        self.contend(WEST, "both")

    def in_restart(self, site: int) -> None:
        expect(self.app.lock(site, "held"), "")

    def after_restart(self, site: int) -> None:
        self.pass_on(site)


@dataclass
class Caching(Behaviour):
    cache: str
    # Whether an entry that west fills in a cut outlasts its invalidation at east.
    stays_stale: bool = False
    # Whether the application compares each entry with its database, which the cut spares.
    validates: bool = False

    def read(self, site: int, record: str) -> str:
        return self.app.read(site, self.cache, f"{self.cache}-{record}")

    def write(self, site: int, record: str, value: str) -> None:
        self.app.write(site, self.cache, f"{self.cache}-{record}", value)

    def change(self, site: int, record: str, value: str) -> None:
        self.write(site, record, value)
        expect(self.read(site, record), value)

    def begin(self) -> None:
        self.versions = (f"v{it}" for it in itertools.count())
        self.change(EAST, "warm", "first")
        self.write(EAST, "cold", "old")

    def before_cut(self) -> None:
        expect(self.read(WEST, "warm"), "first")
        self.change(WEST, "warm", "old")

    def in_cut(self) -> None:
        self.change(EAST, "warm", "new")
        expect(self.read(WEST, "warm"), "new" if self.app.is_control or self.validates else "old")
        expect(self.read(WEST, "cold"), "old")
        self.write(EAST, "cold", "new")
        for site in SITES:
            for value in "old", "new":
                self.change(site, f"own{site}", value)

    def after_heal(self) -> None:
        cold = "old" if self.stays_stale and not self.app.is_control else "new"
        for site in SITES:
            expect([self.read(site, "warm"), self.read(site, "cold")], ["new", cold])
            self.change(site, f"own{1 - site}", "healed")

    def after_flush(self) -> None:
        for site in SITES:
            expect([self.read(site, "warm"), self.read(site, "cold")], ["new", "new"])

    def after_restart(self, site: int) -> None:
        self.change(site, "warm", next(self.versions))


class Tags(Behaviour):
    """A page that west tags in a cut stays in its tag, although east empties the tag meanwhile."""

    # Only the first has a tagged page before the cut.
    RECORDS = ("shared", "unread")

    def write(self, value: str) -> None:
        for record in self.RECORDS:
            self.app.write(EAST, "summary", record, value)

    def expect_details(self, site: int, value: str) -> None:
        expect({it: self.app.read(site, "details", it) for it in self.RECORDS}, dict.fromkeys(self.RECORDS, value))

    def begin(self) -> None:
        self.write("old")
        expect(self.app.read(EAST, "summary", "shared"), "old")

    def in_cut(self) -> None:
        self.expect_details(WEST, "old")
        self.write("missed")

    def after_heal(self) -> None:
        # The stale pages show that only the next invalidation removes them.
        self.expect_details(EAST, "missed" if self.app.is_control else "old")
        self.write("found")
        self.expect_details(EAST, "found")
        until("west has the new pages", lambda: all(self.app.read(WEST, "details", it) == "found" for it in self.RECORDS))


class Messages(Behaviour):
    def deliver(self, source: int, *targets: int) -> None:
        """Waits until the targets are subscribed. They must then get each message once."""
        probe, *messages = itertools.islice(self.names, 6)

        def has_arrived(message: str) -> bool:
            return all(message in self.app.received(site) for site in targets)

        def are_subscribed() -> bool:
            self.app.publish(source, probe)
            return has_arrived(probe)

        until("the sites are subscribed", are_subscribed)
        for message in messages:
            self.app.publish(source, message)
        until("the messages have arrived", lambda: all(map(has_arrived, messages)))
        # ActionCable's threads reorder messages, also with Redis.
        for site in targets:
            expect(sorted(it for it in self.app.received(site) if it in messages), sorted(messages))

    def begin(self) -> None:
        self.names = (f"m{it}" for it in itertools.count())
        self.deliver(EAST, *SITES)

    def before_cut(self) -> None:
        self.deliver(WEST, *SITES)

    def in_cut(self) -> None:
        for site in SITES:
            self.deliver(site, site)

    def after_heal(self) -> None:
        for site in SITES:
            self.deliver(site, *SITES)

    def after_restart(self, site: int) -> None:
        self.deliver(site, *SITES)
