"""Debian's rspamd, with its Bayes statistics and its rate limits in Redis."""

import itertools
import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from string import ascii_lowercase

from application import EAST, FOLDER, SITES, WEST, Application, Browser, until
from behaviours import Behaviour, expect

import redis

# Messages on different topics have no word in common.
TOPICS = {"raffle": "spam", "casino": "spam", "elixir": "spam", "agenda": "ham", "garden": "ham", "recipe": "ham"}


class Rspamd(Application):
    def __init__(self, directory: Path, redis_ports: Sequence[int]) -> None:
        super().__init__(directory, redis_ports)
        self.serials = itertools.count()
        for site in SITES:
            state = directory / str(site)
            state.mkdir()
            # Compiling the real list of public suffixes would delay the start.
            (state / "suffixes").write_text("test\n")
            variables = {"DBDIR": state, "LISTEN": f"127.0.0.1:{self.ports[site]}", "REDIS": f"127.0.0.1:{redis_ports[site]}"}
            flags = [f"--var={name}={value}" for name, value in variables.items()]
            # The scenario runs as root, which rspamd accepts only with --insecure.
            self.serve_at(site, "rspamd", "--no-fork", "--insecure", "--config", FOLDER / "rspamd.conf", *flags)

    def submit(self, site: int, path: str, topic: str, **headers: str) -> str:
        """Each message ends with a new word, because rspamd learns the same text only once."""
        words = " ".join(f"{topic}{it}x" for it in ascii_lowercase)
        message = f"Content-Type: text/plain\r\n\r\n{words} serial{next(self.serials):04}\r\n"
        return Browser(headers).send("POST", self.url(site, path), message.encode())

    def admits(self, site: int, limiter: str, client: int) -> bool:
        action = json.loads(self.submit(site, "checkv2", "greeting", User=f"{limiter}{client}"))["action"]
        assert action in ("no action", "soft reject"), action
        return bool(action == "no action")

    def learn(self, site: int, topic: str) -> None:
        expect(json.loads(self.submit(site, f"learn{TOPICS[topic]}", topic)), {"success": True})

    def classify(self, site: int, topic: str) -> str:
        """Returns "spam", "ham", or an empty string if the classifier cannot tell."""
        symbols = json.loads(self.submit(site, "checkv2", topic))["symbols"]
        return next((it for it in ("spam", "ham") if f"BAYES_{it.upper()}" in symbols), "")

    def learnt(self, site: int) -> Counter[str]:
        """The number of messages of each class. rspamd's own report of it lags behind Redis."""
        with redis.Redis("127.0.0.1", self.redis_ports[site]) as client:
            return Counter({it: int(client.hget("RS", f"learns_{it}") or 0) for it in ("spam", "ham")})

    def token_counts(self, site: int) -> Counter[tuple[str, str]]:
        """How often each token was seen in spam (S) and in ham (H)."""
        with redis.Redis("127.0.0.1", self.redis_ports[site], decode_responses=True) as client:
            hashes = {key: client.hgetall(key) for key in client.scan_iter("RS_*", count=1000)}
        return Counter({(key, str(name)): int(count) for key, it in hashes.items() for name, count in it.items()})


@dataclass
class Learning(Behaviour):
    """What the sites learn in a cut adds up, and both then classify by all of it."""

    app: Rspamd = field(repr=False)

    def teach(self, site: int, **messages: int) -> None:
        counts_before, learnt = self.app.token_counts(site), self.app.learnt(site)
        for topic in Counter(messages).elements():
            self.app.learn(site, topic)
            self.learnt[TOPICS[topic]] += 1
            learnt[TOPICS[topic]] += 1
        until("the site has counted the messages", lambda: self.app.learnt(site) == learnt)
        added = self.app.token_counts(site) - counts_before
        assert added, "no token was counted"
        self.token_counts.update(added)
        self.expect_known(site, *messages)

    def expect_known(self, site: int, *topics: str) -> None:
        expect({it: self.app.classify(site, it) for it in topics}, {it: TOPICS[it] for it in topics})

    def begin(self) -> None:
        self.learnt: Counter[str] = Counter()
        self.token_counts: Counter[tuple[str, str]] = Counter()
        self.teach(EAST, raffle=3, agenda=3)

    def before_cut(self) -> None:
        self.expect_known(WEST, "raffle", "agenda")
        assert self.app.classify(WEST, "casino") != "spam"

    def in_cut(self) -> None:
        # Both sites add to the hashes of "raffle", and both create those of "recipe".
        self.teach(EAST, raffle=1, recipe=3, casino=3)
        self.teach(WEST, raffle=2, recipe=4, elixir=3, garden=3)
        # An unknown topic may pass for ham, so only spam shows what a site has learnt.
        verdicts = [self.app.classify(WEST, "casino"), self.app.classify(EAST, "elixir")]
        expect([it == "spam" for it in verdicts], [self.app.is_control] * 2)

    def expect_sums(self, site: int) -> None:
        expect(self.app.learnt(site), self.learnt)
        counts = self.app.token_counts(site)
        lost, extra = (self.token_counts - counts).total(), (counts - self.token_counts).total()
        assert lost == extra == 0, f"the tokens have {lost} counts too few, and {extra} too many"
        self.expect_known(site, *TOPICS)

    def after_heal(self) -> None:
        for site in SITES:
            self.expect_sums(site)

    def after_restart(self, site: int) -> None:
        self.teach(site, raffle=1)
        self.expect_sums(site)
