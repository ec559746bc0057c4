"""The blocking session. Its calls are those of `calls.py`, run to their end."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Callable, Coroutine, Iterator, Literal, Optional, Tuple, TypeVar, overload

from .base_session import BaseSession
from .blocking import BlockingRuntime
from .calls import Calls
from .listing import BlockingListing
from .mirror import Mirror
from .runtime import complete
from .watch import Watch
from .writes import ANYHOW as ANYHOW, Entry as Entry  # Programs and pickles may name them by this module.

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

T = TypeVar("T")


def blocking(call: Callable[Concatenate[Calls, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Session, P], T]:
    @functools.wraps(call)
    def method(session: Any, /, *arguments: P.args, **options: P.kwargs) -> T:
        return complete(call(session, *arguments, **options))

    return method


class Session(BaseSession):
    """Reads and writes keys, and is never shown anything older than what it has seen, whichever node answers.

    `nodes` are written `https://HOST:PORT`, `http://HOST:PORT` or `HOST:PORT`, which means `https` for another
    machine if there is a token, and otherwise `http`. The first one that works is asked; the others stand in.
    A call that has no answer after `deadline` seconds raises `Unavailable`.

    `token` or `token_file` gives the access token. Certificates are verified against `ca_file`, or else against the
    system's; `ssl_context` replaces both. The session follows changes of the two files.

    With `prefer_available`, a call that no node can serve because it depends on a write of a node that is down is served
    without that write, and `report.missing` says so. Conditional writes and watches still wait.
    Unconditional deletes are forced by default; see `delete`.

    Any number of threads may use a session at once. It needs no closing.
    """

    _runtime = BlockingRuntime()

    get = blocking(Calls.get)
    put = blocking(Calls.put)
    delete = blocking(Calls.delete)
    touch = blocking(Calls.touch)
    increment = blocking(Calls.increment)
    update_fields = blocking(Calls.update_fields)
    add = blocking(Calls.add)
    remove = blocking(Calls.remove)
    get_many = blocking(Calls.get_many)
    write_many = blocking(Calls.write_many)
    count = blocking(Calls.count)
    delete_prefix = blocking(Calls.delete_prefix)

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
        return BlockingListing(self._ask, {"prefix": prefix, "after": after, "values": values, "reverse": reverse}, limit)

    def watch(self, prefix: str = "", values: bool = True, cursor: Optional[str] = None) -> Watch:
        """Follows the keys that begin with `prefix`: first their present state, then their changes.

        With the `cursor` of an earlier watch, it resumes after that watch's last event instead.

        This call fails like any other if no node serves it. Afterwards the watch reconnects by itself. The session
        depends on the write of each event that the watch has returned.
        """
        watch = Watch(self._watch_source(prefix, values), self._needed(), cursor)
        complete(watch._open())
        return watch

    def mirror(self, prefix: str = "") -> Mirror:
        """Returns a read-only map of the keys that begin with `prefix`, once it is complete. A thread keeps it current.

        The session depends on every write that the mirror receives. `another().mirror(prefix)` avoids that.
        """
        watch = Watch(self._watch_source(prefix, True), self._needed(), None)
        mirror = Mirror(watch)
        complete(mirror._start(watch))
        return mirror
