"""The calls of a session that make one request or a few, as coroutines.

`causet.aio.Session` inherits them. The blocking `Session` runs them on itself, so a call may use only
the members of `BaseSession`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from .attempt import BATCH_GET, BATCH_WRITE
from .base_session import BaseSession
from .batch import BatchProgress, WriteResult, status_of, version_of
from .encoding import count, entry, entry_of, members_of, path, written
from .errors import Error, partly_deleted
from .listing import PAGE, Pages
from .patch import Incremented
from .report import Written
from .writes import (
    ANYHOW,
    KEEP,
    Add,
    Delete,
    Entry,
    Expire,
    Increment,
    Known,
    Remove,
    Touch,
    UpdateFields,
    Write,
)


class Calls(BaseSession):
    async def get(self, key: str) -> Entry | None:
        """What the key is now. None: there is no such key."""
        return entry(key, await self._ask("GET", path(key)))

    async def put(
        self,
        key: str,
        value: Any,
        *,
        ttl: float | None = None,
        if_unchanged: Known = ANYHOW,
        replicas: int | None = None,
    ) -> Written:
        """Sets a key to any value that `json` can write, and returns its new version.

        After `ttl` seconds the key is gone. With `if_unchanged` it is set only if it still is what you know of it: an
        `Entry`, a version, or None if there was no such key. Else `KeyChanged` is raised, and has the present entry.

        With `replicas` it waits about a second for so many replicas to have the write. The version's `replicas` says
        how many do.

        Without `if_unchanged` a write may be done twice, when the answer to the first attempt is lost.
        """
        members = {"value": value} if ttl is None else {"value": value, "ttl": ttl}
        return written(await self._write("PUT", key, members, (if_unchanged, replicas)))

    async def delete(
        self, key: str, *, force: bool | None = None, if_unchanged: Known = ANYHOW, replicas: int | None = None
    ) -> bool:
        """Deletes a key, and returns whether there was one; `if_unchanged` and `replicas` as with `put`.

        With `force`, the delete also wins over an earlier write that the replica has not received.
        A session with `prefer_available` forces an unconditional delete unless `force` is False.
        """
        answer = await self._delete(Delete(key, if_unchanged, force), replicas)
        return status_of(answer.status, answer.members) == 200

    async def touch(
        self, key: str, ttl: float | None, *, if_unchanged: Known = ANYHOW, replicas: int | None = None
    ) -> Written | None:
        """Makes a key of any type expire after `ttl` seconds, or never if `ttl` is None.

        The result is None if there is no such key. `if_unchanged` and `replicas` are as with `put`.
        """
        answer = await self._patch(Touch(key, ttl, if_unchanged), replicas)
        return None if answer.status == 404 else written(answer)

    async def increment(
        self,
        key: str,
        amount: int,
        *,
        id: str | None = None,
        ttl: float | None = None,
        expire: Expire = KEEP,
        if_exists: bool = False,
        if_unchanged: Known = ANYHOW,
        replicas: int | None = None,
    ) -> Incremented:
        """Adds to a counter, which is 0 if there is no such key. Concurrent increments add up, at any replicas.

        Increments of a key with the same `id` count once. Without one, an attempt whose outcome is unknown is not
        repeated: the call raises `Unavailable`.

        `ttl` applies only if the call creates the key. In its place, `expire` sets or removes the
        deadline in any case, as `touch` does. With `if_exists`, the call raises `KeyAbsent` instead
        of creating the key. `if_unchanged` and `replicas` are as with `put`.
        """
        answer = await self._patch(Increment(key, amount, id, ttl, if_unchanged, expire, if_exists), replicas)
        members = answer.members
        return Incremented(members.get("value"), members.get("ttl"), answer.token, members.get("replicas", 1))

    async def update_fields(
        self,
        key: str,
        fields: Mapping[str, Any],
        *,
        ttl: float | None = None,
        expire: Expire = KEEP,
        if_exists: bool = False,
        if_unchanged: Known = ANYHOW,
        replicas: int | None = None,
    ) -> Written:
        """Sets top-level fields of an object, and removes those that are None. For each, the latest write wins.

        The options are as with `increment`.
        """
        return written(await self._patch(UpdateFields(key, fields, ttl, if_unchanged, expire, if_exists), replicas))

    async def add(
        self,
        key: str,
        members: Iterable[str],
        *,
        ttl: float | None = None,
        expire: Expire = KEEP,
        if_exists: bool = False,
        if_unchanged: Known = ANYHOW,
        replicas: int | None = None,
    ) -> Written:
        """Adds members to a set, which reads as a sorted list of texts. For each, the latest write wins.

        The options are as with `increment`.
        """
        return written(await self._patch(Add(key, members, ttl, if_unchanged, expire, if_exists), replicas))

    async def remove(
        self,
        key: str,
        members: Iterable[str],
        *,
        ttl: float | None = None,
        expire: Expire = KEEP,
        if_exists: bool = False,
        if_unchanged: Known = ANYHOW,
        replicas: int | None = None,
    ) -> Written:
        """Removes members from a set; see `add`. An absent member is no failure."""
        return written(await self._patch(Remove(key, members, ttl, if_unchanged, expire, if_exists), replicas))

    async def get_many(self, keys: Iterable[str]) -> dict[str, Entry | None]:
        """Reads up to 1,000 keys as a snapshot, which shows no effect without its causes among them."""
        if isinstance(keys, (str, bytes)):
            raise TypeError(f"keys is a list of keys, not {keys!r}")
        answer = await self._ask("POST", BATCH_GET, keys=[*keys])
        return {it["key"]: entry_of(it["key"], it, version_of(it), answer) for it in answer.members["results"]}

    async def write_many(
        self, writes: Iterable[Write], *, ordered: bool = True, replicas: int | None = None
    ) -> list[WriteResult]:
        """Makes up to 100 writes in one request. They are ordered, not atomic.

        Each write depends on the one before. The first failure ends the batch, and raises `Incomplete`.

        With `ordered=False` there may be 1,000 writes. All are attempted, and only those to one key keep their order.

        Writes that a shard has not served are sent again until the deadline. A write that may have
        been applied is not, if it has a condition or is an increment without `id`.
        """
        listed, replicas, ends = [*writes], count("replicas", replicas), time.monotonic() + self.deadline
        items, forces = [*map(members_of, listed)], [*map(self._forces_by_default, listed)]

        async def send(indexes: Sequence[int]) -> None:
            members = {"writes": [items[index] for index in indexes], "ordered": bool(ordered)}
            unforced = None
            if any(forces[index] for index in indexes):
                forced = [{**items[index], "force": True} if forces[index] else items[index] for index in indexes]
                members, unforced = {**members, "writes": forced}, members
            answer = await self._ask_by(ends, "POST", BATCH_WRITE, members, replicas, unforced)
            progress.record(indexes, answer.members)

        progress = BatchProgress(items, bool(ordered))
        await send(range(len(items)))
        while next_round := progress.next_round(ends - time.monotonic()):
            (pending, pause_s), earlier = next_round, self.report
            await self._runtime.sleep(pause_s)
            try:
                await send(pending)
            except Error as error:
                progress.abandon(pending, error)
            self._context.report = self.report.with_fewest_replicas(earlier)
        return progress.finish()

    async def count(self, prefix: str = "") -> int:
        """The number of keys that begin with `prefix`."""
        pages, total = Pages(self._ask, {"prefix": prefix, "count": "true"}), 0
        while page := await pages.next():
            total += page.members["count"]
        return total

    async def delete_prefix(
        self, prefix: str, progress: Callable[[int], object] | None = None, *, force: bool | None = None
    ) -> int:
        """Deletes the keys that begin with `prefix`, and returns their number. Keys written meanwhile may remain.

        `progress` gets the number so far after each batch. `force` is as with `delete`, and
        concerns only the keys that the replicas list. If they lack a write that the session has seen,
        the call deletes the keys that they have, and raises `Unsatisfied`.
        """
        if not isinstance(prefix, str) or not prefix:
            raise ValueError(f"the prefix is a text that is not empty, not {prefix!r}")
        pages, deleted = Pages(self._ask, {"prefix": prefix, "limit": PAGE}), 0
        while page := await pages.next():
            if keys := page.members["keys"]:
                results = await Calls.write_many(self, [Delete(key, force=force) for key in keys], ordered=False)
                deleted += sum(it.status == 200 for it in results)
                if progress:
                    progress(deleted)
        if pages.is_partial:
            raise partly_deleted(prefix, deleted)
        return deleted
