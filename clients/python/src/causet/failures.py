"""The failed attempts of one call: they decide which nodes are left, and which error ends the call."""

from __future__ import annotations

from urllib.parse import unquote

from .attempt import Operation, Rejected, Undeliverable
from .context import newest_timestamp
from .errors import (
    REJECTIONS,
    Denied,
    Error,
    Happened,
    KeyAbsent,
    NeedsUpgrade,
    Refused,
    TlsError,
    Unavailable,
    Unsatisfied,
)
from .node import Answer, Failure
from .tls import HandshakeFailed

# These responses say that the request is too large for one node or its proxy. Another may take it.
TOO_LARGE = (413, 414, 507)
FOREIGN = "the answer is not that of a causet node"


class Failures:
    def __init__(self, operation: Operation, nodes: frozenset[str]) -> None:
        self._operation = operation
        self._nodes = nodes
        self._happened = Happened.NO
        self._said: dict[str, str] = {}
        self._responses: dict[str, tuple[Answer, str]] = {}  # The latest one of each node, and its description.
        self._excluded: set[str] = set()
        self._full: Answer | None = None
        self.denials: dict[str, Answer] = {}
        self._handshakes: dict[str, str] = {}  # The cause of each failed TLS handshake.
        self.timeouts = 0

    @property
    def _asked(self) -> str:
        return f"{self._operation.method} {self._operation.path}"

    def may_try(self, node: str) -> bool:
        return node not in self._excluded

    def has_untried_besides(self, node: str) -> bool:
        return len(self._nodes) - len(self._said) > (node not in self._said)

    def has_tried_all_but(self, nodes: set[str]) -> bool:
        return bool(self._said) and self._nodes <= nodes | self._said.keys()

    def has_responded(self, node: str) -> bool:
        return node in self._responses

    @property
    def is_unsatisfied(self) -> bool:
        """True if the latest response of some node says that it lacks a dependency."""
        return any(answer.is_unsatisfied for answer, _ in self._responses.values())

    @property
    def newest_missing(self) -> float | None:
        """The largest timestamp among the writes that nodes lack. None: no node has said that it lacks one."""
        lacking = [answer.members.get("missing") for answer, _ in self._responses.values() if answer.is_unsatisfied]
        return max(map(newest_timestamp, lacking), default=None)

    @property
    def downtime_s(self) -> float:
        """The time for which the writers of all missing writes have been down, or 0. A restarted node knows less."""
        told = [answer.members.get("down-ms") for answer, _ in self._responses.values() if answer.is_unsatisfied]
        return max((it / 1000 if type(it) is int else 0.0 for it in told), default=0.0)

    @property
    def is_final(self) -> bool:
        return self._is_in_doubt or self._excluded == self._nodes or self._blames_credentials

    @property
    def _blames_credentials(self) -> bool:
        """True if a node has rejected the credentials and no other node has shown that it might accept them.

        The call then ends without waiting for nodes that are down.
        """
        is_rejected = bool(self.denials or self._handshakes)
        return is_rejected and self._said.keys() == self._nodes and not self._responses

    @property
    def _is_in_doubt(self) -> bool:
        return self._operation.once and self._happened != Happened.NO

    def record(self, node: str, failure: Failure, is_late: bool) -> None:
        """Records a failure that another attempt may not have. `is_late` is true if the deadline has passed."""
        self._happened = max(self._happened, failure.happened)
        self.timeouts += failure.is_timeout
        if failure.answer:
            self._responses[node] = failure.answer, failure.said
            self._said[node] = failure.said
        # An attempt that the deadline cut short says nothing new about the node.
        elif not is_late or node not in self._said:
            response = self._responses.get(node)
            self._said[node] = f"{response[1]}, then {failure.said}" if response else failure.said

    def exclude(self, node: str, reason: Rejected | Undeliverable | HandshakeFailed) -> None:
        """Records that the call need not try this node again. Raises `Refused` if no other node could do better."""
        if isinstance(reason, Rejected) and reason.answer.is_foreign and reason.answer.status not in TOO_LARGE:
            self._record_foreign(node, reason.answer)
            return
        self._excluded.add(node)
        self._responses.pop(node, None)
        if isinstance(reason, HandshakeFailed):
            self._handshakes[node] = str(reason)
        if not isinstance(reason, Rejected):
            self._said[node] = str(reason)
            return
        answer = reason.answer
        self._suspect(answer)
        if not answer.is_foreign and (rejection := REJECTIONS.get(str(answer.members.get("error")))):
            raise self._refused(answer, rejection) from None
        if answer.status == 404 and answer.token:
            members = {**answer.members, "detail": "the patch applies only to an existing key"}
            raise self._refused(answer._replace(members=members), KeyAbsent) from None
        if answer.status in (401, 403):
            self.denials[node] = answer
        elif answer.status == 507 or answer.is_foreign:
            self._full = self._full or answer
        else:
            raise self._refused(answer) from None
        self._said[node] = f"{answer.status} {answer.members.get('error')}"

    def _record_foreign(self, node: str, answer: Answer) -> None:
        """A proxy may be in the middle of a change, so its answer is only a failed attempt."""
        self._suspect(answer)
        said = f"{answer.status} {answer.members.get('error', FOREIGN)}"
        self.record(node, Failure(said, Happened.NO, answer), is_late=False)

    def _suspect(self, answer: Answer) -> None:
        if answer.status < 300 and not self._operation.is_read:
            # A success without metadata may be the response of a node, damaged on its way.
            self._happened = max(self._happened, Happened.MAYBE)

    def error(self) -> Error:
        """Returns the error of a call that no node has served."""
        answers = [answer for answer, _ in self._responses.values()]
        refusal = self._full or next((answer for answer in answers if answer.status == 429), None)
        if answers and all(answer.is_foreign and answer.status < 500 and answer.status != 408 for answer in answers):
            refusal = refusal or answers[0]
        if refusal and not self._is_in_doubt:
            return self._refused(refusal)
        if self._blames_credentials and not self._is_in_doubt:
            if self.denials:
                return self._refused(next(iter(self.denials.values())), Denied)
            node, cause = next(iter(self._handshakes.items()))
            return TlsError(node, cause, self._happened)
        blocked = next((answer for answer in answers if answer.needs_upgrade(self._operation.method)), None)
        if blocked and not self._is_in_doubt:
            return NeedsUpgrade(blocked.members["nodes"], 503, self._happened)
        error = (Unsatisfied if self.is_unsatisfied else Unavailable)(self._asked, self._said, self._happened)
        error.status = answers[0].status if answers else None
        return error

    def _refused(self, answer: Answer, kind: type[Refused] = Refused) -> Refused:
        said = dict(answer.members)
        reason = said.pop("error", FOREIGN)
        detail = said.get("detail") or ", ".join(f"{name}: {value}" for name, value in said.items())
        if reason == "Key is too long":
            length = len(unquote(self._operation.path.removeprefix("/kvs/")))
            detail = f"it has {length} characters; raise --key-max-chars on the replicas"
        error = kind(self._asked, answer.status, reason, detail, self._happened)
        error.is_foreign = answer.is_foreign
        error.is_evictable = said.get("evictable") is True
        return error
