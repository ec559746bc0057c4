"""What one client has seen, and what it does with keys."""

from __future__ import annotations

import copy
import itertools
import json
import os
from typing import (
    TYPE_CHECKING,
    Any,
    Callable,
    Dict,
    FrozenSet,
    Iterable,
    Iterator,
    List,
    Literal,
    Mapping,
    Optional,
    Tuple,
    Union,
    overload,
)
from urllib.parse import quote, urlencode

from .access_token import token_source
from .attempt import BATCH_GET, BATCH_WRITE, Needed, Operation
from .batch import WriteResult, results_of, version_of
from .cluster import Cluster
from .context import Context
from .credentials import Credentials
from .errors import KeyChanged, Undecodable
from .mirror import Mirror
from .node import Answer
from .patch import Incremented, may_count_twice
from .report import Report, Written
from .values import defect
from .watch import Watch
from .watch_source import WatchSource
from .writes import ANYHOW, Add, Delete, Entry, Increment, Known, Patch, Put, Remove, UpdateFields, Write, content_of

if TYPE_CHECKING:
    import ssl

PAGE = 1000  # Keys that are asked for at once by `Session.list`.
SAVED = "a saved session is a text that `save` has returned"


class Session:
    """Reads and writes keys, and is never shown anything older than what it has seen, whichever node answers.

    `nodes` are written `https://HOST:PORT`, `http://HOST:PORT` or `HOST:PORT`, which means `http`. The first one that
    works is asked; the others stand in. A call that has no answer after `deadline` seconds raises `Unavailable`.

    `token` or `token_file` gives the access token. Certificates are verified against `ca_file`, or else against the
    system's; `ssl_context` replaces both. The session follows changes of the two files.

    With `prefer_available`, a call that no node can serve because it depends on a write of a node that is down is served
    without that write, and `report.missing` says so. Conditional writes and watches still wait.

    Any number of threads may use a session at once. It needs no closing.
    """

    def __init__(
        self,
        nodes: Union[str, Iterable[str]],
        deadline: float = 10.0,
        *,
        token: Optional[str] = None,
        token_file: Union[str, os.PathLike[str], None] = None,
        ca_file: Union[str, os.PathLike[str], None] = None,
        ssl_context: Optional[ssl.SSLContext] = None,
        prefer_available: bool = False,
    ) -> None:
        credentials = Credentials(token_source(token, token_file), ca_file, ssl_context)
        del token  # Error reporters show the variables of a traceback.
        if not deadline > 0:
            raise ValueError(f"deadline is a number of seconds above 0, not {deadline!r}")
        self.deadline = deadline
        self._cluster = Cluster([nodes] if isinstance(nodes, str) else nodes, credentials)
        self.prefer_available = prefer_available
        self._context = Context()

    @property
    def report(self) -> Report:
        """The facts of the latest response besides its result: missing and lost writes, and the count of replicas."""
        return self._context.report

    def get(self, key: str) -> Optional[Entry]:
        """What the key is now. None: there is no such key."""
        return entry(key, self._ask("GET", path(key)))

    def put(
        self,
        key: str,
        value: Any,
        *,
        ttl: Optional[float] = None,
        if_unchanged: Known = ANYHOW,
        replicas: Optional[int] = None,
    ) -> Written:
        """Sets a key to any value that `json` can write, and returns its new version.

        After `ttl` seconds the key is gone. With `if_unchanged` it is set only if it still is what you know of it: an
        `Entry`, a version, or None if there was no such key. Else `KeyChanged` is raised, and has the present entry.

        With `replicas` it waits about a second for so many replicas to have the write. The version's `replicas` says
        how many do.

        Without `if_unchanged` a write may be done twice, when the answer to the first attempt is lost.
        """
        members = {"value": value} if ttl is None else {"value": value, "ttl": ttl}
        return written(self._write("PUT", key, members, (if_unchanged, replicas)))

    def delete(self, key: str, *, if_unchanged: Known = ANYHOW, replicas: Optional[int] = None) -> bool:
        """Deletes a key, and returns whether there was one; `if_unchanged` and `replicas` as with `put`."""
        return self._write("DELETE", key, {}, (if_unchanged, replicas)).status == 200

    def increment(
        self,
        key: str,
        amount: int,
        *,
        id: Optional[str] = None,
        ttl: Optional[float] = None,
        if_unchanged: Known = ANYHOW,
        replicas: Optional[int] = None,
    ) -> Incremented:
        """Adds to a counter, which is 0 if there is no such key. Concurrent increments add up, at any replicas.

        Increments of a key with the same `id` count once. Without one, an attempt whose outcome is unknown is not
        repeated: the call raises `Unavailable`.

        `ttl` applies only if the call creates the key. `if_unchanged` and `replicas` are as with `put`.
        """
        answer = self._patch(Increment(key, amount, id, ttl, if_unchanged), replicas)
        members = answer.members
        return Incremented(members.get("value"), members.get("ttl"), answer.token, members.get("replicas", 1))

    def update_fields(
        self,
        key: str,
        fields: Mapping[str, Any],
        *,
        ttl: Optional[float] = None,
        if_unchanged: Known = ANYHOW,
        replicas: Optional[int] = None,
    ) -> Written:
        """Sets top-level fields of an object, and removes those that are None. For each, the latest write wins.

        The options are as with `increment`.
        """
        return written(self._patch(UpdateFields(key, fields, ttl, if_unchanged), replicas))

    def add(
        self,
        key: str,
        members: Iterable[str],
        *,
        ttl: Optional[float] = None,
        if_unchanged: Known = ANYHOW,
        replicas: Optional[int] = None,
    ) -> Written:
        """Adds members to a set, which reads as a sorted list of texts. For each, the latest write wins.

        The options are as with `increment`.
        """
        return written(self._patch(Add(key, members, ttl, if_unchanged), replicas))

    def remove(
        self,
        key: str,
        members: Iterable[str],
        *,
        ttl: Optional[float] = None,
        if_unchanged: Known = ANYHOW,
        replicas: Optional[int] = None,
    ) -> Written:
        """Removes members from a set; see `add`. An absent member is no failure."""
        return written(self._patch(Remove(key, members, ttl, if_unchanged), replicas))

    def get_many(self, keys: Iterable[str]) -> Dict[str, Optional[Entry]]:
        """Reads up to 1,000 keys as a snapshot, which shows no effect without its causes among them."""
        if isinstance(keys, (str, bytes)):
            raise TypeError(f"keys is a list of keys, not {keys!r}")
        answer = self._ask("POST", BATCH_GET, keys=[*keys])
        return {it["key"]: entry_of(it["key"], it, version_of(it), answer) for it in answer.members["results"]}

    def write_many(
        self, writes: Iterable[Write], *, ordered: bool = True, replicas: Optional[int] = None
    ) -> List[WriteResult]:
        """Makes up to 100 writes in one request. They are ordered, not atomic.

        Each write depends on the one before. The first failure ends the batch, and raises `Incomplete`.

        With `ordered=False` there may be 1,000 writes. All are attempted, and only those to one key keep their order.

        A batch whose answer is lost is sent again, unless it has a condition or an increment without `id`.
        """
        items = [*map(members_of, writes)]
        answer = self._ask("POST", BATCH_WRITE, count("replicas", replicas), writes=items, ordered=bool(ordered))
        return results_of(answer.members)

    def count(self, prefix: str = "") -> int:
        """The number of keys that begin with `prefix`."""
        return sum(page.members["count"] for page in self._pages({"prefix": prefix, "count": "true"}))

    def delete_prefix(self, prefix: str, progress: Optional[Callable[[int], object]] = None) -> int:
        """Deletes the keys that begin with `prefix`, and returns their number. Keys written meanwhile may remain.

        `progress` gets the number so far after each batch.
        """
        if not isinstance(prefix, str) or not prefix:
            raise ValueError(f"the prefix is a text that is not empty, not {prefix!r}")
        deleted = 0
        for page in self._pages({"prefix": prefix, "limit": PAGE}):
            if keys := page.members["keys"]:
                deleted += sum(it.status == 200 for it in self.write_many(map(Delete, keys), ordered=False))
                if progress:
                    progress(deleted)
        return deleted

    @overload
    def list(
        self,
        prefix: str = "",
        *,
        values: Literal[False] = False,
        after: str = "",
        limit: Optional[int] = None,
        reverse: bool = False,
    ) -> Iterator[str]: ...

    @overload
    def list(
        self, prefix: str = "", *, values: Literal[True], after: str = "", limit: Optional[int] = None, reverse: bool = False
    ) -> Iterator[Tuple[str, Any]]: ...

    def list(
        self, prefix: str = "", *, values: bool = False, after: str = "", limit: Optional[int] = None, reverse: bool = False
    ) -> Iterator[Any]:
        """All keys that begin with `prefix`, sorted; with `values`, pairs of keys and values.

        The list starts behind the key `after`, and ends after `limit` keys. With `reverse` the greatest key comes first.

        They are fetched as you go on, a page at a time: later ones may show what was written meanwhile.

        After an `Undecodable`, the same iterator goes on with the next key.
        """
        query = {"prefix": prefix, "limit": min(count("limit", limit) or PAGE, PAGE), "values": json.dumps(values)}
        query.update({name: given for name, given in [("after", after), ("reverse", reverse and "true")] if given})
        listed = itertools.islice(self._listed(query, values), limit)
        # A generator would end at the first exception.
        return itertools.starmap(pair, listed) if values else listed

    def watch(self, prefix: str = "", values: bool = True, cursor: Optional[str] = None) -> Watch:
        """Follows the keys that begin with `prefix`: first their present state, then their changes.

        With the `cursor` of an earlier watch, it resumes after that watch's last event instead.

        This call fails like any other if no node serves it. Afterwards the watch reconnects by itself. The session
        depends on the write of each event that the watch has returned.
        """
        source = WatchSource(self._cluster, prefix, values, self.deadline)
        return Watch(source, self._needed(), cursor)

    def mirror(self, prefix: str = "") -> Mirror:
        """Returns a read-only map of the keys that begin with `prefix`, once it is complete. A thread keeps it current.

        The session depends on every write that the mirror receives. `another().mirror(prefix)` avoids that.
        """
        return Mirror(self.watch(prefix))

    def merge(self, other: Session) -> None:
        """From now on this session is shown nothing older than what the other one has seen until now, either."""
        self._context.add(other._context.tokens)

    def save(self) -> str:
        """What this session has seen, as text, for `restore`: in a cookie, a file or a message to somebody else."""
        return f"[{','.join(sorted(self._context.tokens))}]"

    def restore(self, saved: str) -> None:
        """The same as `merge`, with a session that was saved."""
        self._context.add(pieces(saved))

    def another(self) -> Session:
        """A session that has seen nothing, over the same connections: a server can afford one for each of its users."""
        session = copy.copy(self)
        session._context = Context()
        return session

    def _listed(self, query: Dict[str, Any], values: bool) -> Iterator[Any]:
        for answer in self._pages(query):
            page = answer.members
            yield from zip(page["keys"], page["values"], itertools.repeat(answer)) if values else page["keys"]

    def _pages(self, query: Dict[str, Any]) -> Iterator[Answer]:
        while True:
            answer = self._ask("GET", "/kvs?" + urlencode(query, quote_via=quote))
            yield answer
            if answer.members["after"] is None:
                return
            query["after"] = answer.members["after"]

    def _needed(self) -> Needed:
        return Needed(self._context.tokens, self._context)

    def _ask(self, method: str, target: str, replicas: Optional[int] = None, **members: Any) -> Answer:
        fields = b"".join(b'"%s":%s,' % (name.encode(), utf8(value)) for name, value in members.items())
        writes = members.get("writes", [members])
        is_conditional = any("if-unchanged" in write for write in writes)
        once = is_conditional or any(map(may_count_twice, writes))
        operation = Operation(method, target, fields, once, replicas, self.prefer_available and not is_conditional)
        return self._cluster.ask(operation, self._needed(), self.deadline)

    def _patch(self, patch: Patch, replicas: Optional[int]) -> Answer:
        return self._write("PATCH", patch.key, content_of(patch), (patch.if_unchanged, replicas))

    def _write(self, method: str, key: str, members: Dict[str, Any], options: Tuple[Known, Optional[int]]) -> Answer:
        known, replicas = options
        if known is not ANYHOW:
            members["if-unchanged"] = compared(known)
        answer = self._ask(method, path(key), count("replicas", replicas), **members)
        if answer.status == 409:
            raise KeyChanged(key, entry(key, answer), answer.token)
        return answer


def path(key: str) -> str:
    if not isinstance(key, str) or not key:
        raise ValueError(f"a key is a text of 1 to 1,024 characters, not {key!r}")
    return "/kvs/" + quote(key, safe="")


def count(name: str, number: Optional[int]) -> Optional[int]:
    if number is not None and (type(number) is not int or number < 1):
        raise ValueError(f"{name} is an integer above 0, not {number!r}")
    return number


def compared(known: Union[Entry, str, None]) -> Any:
    if known is None:
        return None
    version = known.version if isinstance(known, Entry) else known
    return parsed(version, "if_unchanged is an Entry, a version or None")


def written(answer: Answer) -> Written:
    version = Written(answer.token)
    version.replicas = answer.members.get("replicas", 1)
    return version


def members_of(write: Write) -> Dict[str, Any]:
    content = content_of(write)
    condition = {} if write.if_unchanged is ANYHOW else {"if-unchanged": compared(write.if_unchanged)}
    return {"key": write.key, **content, **condition}


def text(members: Any) -> str:
    return json.dumps(members, separators=(",", ":"), allow_nan=False)


def utf8(value: Any) -> bytes:
    """JSON without the escapes that triple the size of Cyrillic. A lone surrogate, which UTF-8 lacks, keeps one."""
    exact = json.dumps(value, separators=(",", ":"), allow_nan=False, ensure_ascii=False)
    return exact.encode("utf-8", "backslashreplace")


def parsed(given: str, expected: str) -> Any:
    try:
        return json.loads(given)
    except (TypeError, ValueError):
        raise ValueError(f"{expected}, not {given!r}") from None


def pieces(saved: str) -> FrozenSet[str]:
    seen = parsed(saved, SAVED)
    if isinstance(seen, dict):  # A single `causal-metadata`, from elsewhere.
        seen = [seen]
    if not isinstance(seen, list) or not all(isinstance(piece, dict) for piece in seen):
        raise ValueError(f"{SAVED}, not {saved!r}")
    return frozenset(map(text, seen))


def entry(key: str, answer: Answer) -> Optional[Entry]:
    return entry_of(key, answer.members, answer.token, answer)


def entry_of(key: str, members: Dict[str, Any], version: str, answer: Answer) -> Optional[Entry]:
    if "value" not in members:
        return None
    if answer.has_oversized and (reason := defect(members["value"])):
        raise Undecodable(key, reason, version)
    return Entry(members["value"], members.get("ttl"), version)


def pair(key: str, value: Any, page: Answer) -> Tuple[str, Any]:
    if page.has_oversized and (reason := defect(value)):
        raise Undecodable(key, reason, None)
    return key, value
