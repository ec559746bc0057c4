"""The facts of a response besides its result."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any


@dataclass(frozen=True)
class Report:
    """The value of `Session.report`. A field is None if the response lacked it."""

    missing: dict[str, Any] | None = None  # The writes without which the call was served.
    # The writes that the session had seen and the cluster has lost. A node reports them only once, so they stay here.
    lost: dict[str, Any] | None = None
    replicas: int | None = None  # The replicas that have the write, if more than one was requested.
    replicas_requested: int | None = None  # The number that was requested, if `replicas` is below it.
    snapshot: bool | None = None  # For a page of a list, whether it is a snapshot.

    def after(self, members: dict[str, Any]) -> Report:
        if self.lost is None and FIELDS.isdisjoint(members):
            return NOTHING
        lost = members.get("lost", self.lost)
        others = map(members.get, ("replicas", "replicas-requested", "snapshot"))
        return Report(members.get("missing"), lost, *others)

    def with_fewest_replicas(self, earlier: Report) -> Report:
        """Returns the report of a call whose `earlier` request may have reached fewer replicas."""
        if earlier.replicas is None or (self.replicas is not None and self.replicas <= earlier.replicas):
            return self
        return replace(self, replicas=earlier.replicas, replicas_requested=earlier.replicas_requested)


NOTHING = Report()
FIELDS = frozenset(["missing", "lost", "replicas", "replicas-requested", "snapshot"])


class Written(str):
    """The version that `Session.put`, `touch`, `update_fields`, `add` and `remove` return."""

    replicas = 1  # The replicas that are known to have the write. There may be fewer than requested.
    # After a patch or a touch, the key expires in this many seconds. The value is None after a put,
    # if the key does not expire, or if the token may not read it.
    ttl: float | None = None
