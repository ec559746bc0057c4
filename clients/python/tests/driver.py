"""Runs the scripts that tests/support/client_cases/ makes from the shared cases, and prints their outcomes as JSON.

    python3 driver.py unchanged|patient|scripted SCRIPTS.json
"""

from __future__ import annotations

import json
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import causet
from scripted_network import ScriptedNetwork

KINDS = {
    causet.Denied: "denied",
    causet.KeyAbsent: "key_absent",
    causet.KeyFull: "key_full",
    causet.NeedsUpgrade: "needs_upgrade",
    causet.Overflow: "overflow",
    causet.TlsError: "tls",
    causet.Unsatisfied: "unsatisfied",
    causet.WrongType: "wrong_type",
}
PATCH_CALLS = ("increment", "increment_if_absent", "update_fields", "add", "remove", "patch_many")


def run(script: dict[str, Any]) -> list[dict[str, Any]]:
    session = start(script)
    return [{**outcome(session, call), "session": json.loads(session.save())} for call in script["calls"]]


def run_scripted(script: dict[str, Any], network: ScriptedNetwork) -> list[dict[str, Any]]:
    with network.installed():
        session = start(script)
        return [{**outcome(session, call), **network.end_step()} for call in script["calls"]]


def start(script: dict[str, Any]) -> causet.Session:
    files = script["files"]
    session = causet.Session(
        script["nodes"],
        script["deadline"],
        token=script["access_token"],
        token_file=files.get("token"),
        ca_file=files.get("ca"),
        prefer_available=script.get("prefer_available", False),
    )
    for token in script["tokens"]:
        other = session.another()
        other.restore(json.dumps(token))
        session.merge(other)
    return session


def outcome(session: causet.Session, call: list[Any]) -> dict[str, Any]:
    try:
        result = patch(session, *call) if call[0] in PATCH_CALLS else execute(session, *call)
        return {"result": result, "missing": session.report.missing is not None}
    except causet.Error as error:
        return {
            "error": str(error),
            "write": error.happened.name.lower(),
            "status": getattr(error, "status", None),
            "kind": KINDS.get(type(error)),
        }


def patch(session: causet.Session, name: str, key: str, value: Any, given: Any = None) -> Any:
    if name == "patch_many":
        return [[it.status, digits(it.value)] for it in session.write_many(batched(key, *call) for call in value)]
    if name.startswith("increment"):
        condition = None if name.endswith("_if_absent") else causet.ANYHOW
        return digits(session.increment(key, int(value), if_unchanged=condition, **options(given)).value)
    getattr(session, name)(key, value, **options(given))
    return None


def batched(prefix: str, name: str, end: str, value: Any = None, given: Any = None) -> Any:
    key = prefix + end
    if name == "delete":
        return causet.Delete(key, force=value)
    if name == "touch":
        return causet.Touch(key, value)
    if name == "increment":
        return causet.Increment(key, int(value), **options(given))
    kind = {"update_fields": causet.UpdateFields, "add": causet.Add, "remove": causet.Remove}[name]
    return kind(key, value, **options(given))


def options(given: str | dict[str, Any] | None) -> dict[str, Any]:
    return {"id": given} if isinstance(given, str) else given or {}


def hours(ttl: float | None) -> dict[str, int | None]:
    return {"hours": None if ttl is None else round(ttl / 3600)}


def digits(counter: int | None) -> str | None:
    return None if counter is None else str(counter)


def execute(session: causet.Session, name: str, key: str, value: Any = None) -> Any:
    condition = None if name.endswith("_if_absent") else causet.ANYHOW
    if name == "get":
        entry = session.get(key)
        return entry and entry.value
    if name in ("put", "put_if_absent"):
        session.put(key, value, if_unchanged=condition)
        return None
    if name in ("delete", "delete_if_absent"):
        return session.delete(key, force=value, if_unchanged=condition)
    if name == "touch":
        touched = session.touch(key, value)
        return touched and hours(touched.ttl)
    if name == "get_ttl":
        entry = session.get(key)
        return entry and hours(entry.ttl)
    if name == "put_after_conflict":
        try:
            session.put(key, value, if_unchanged=None)
        except causet.KeyChanged as changed:
            session.put(key, value, if_unchanged=changed.version)
            return changed.entry and changed.entry.value
        return "no conflict"
    if name == "put_to_two":
        return session.put(key, value, replicas=2).replicas
    if name == "in_parallel":
        keys = [f"{key}{number}" for number in range(value)]
        with ThreadPoolExecutor(12) as threads:
            list(threads.map(session.put, keys, range(value)))
            return sum(it is not None and it.value == at for at, it in enumerate(threads.map(session.get, keys)))
    if name in ("put_many", "put_many_if_absent"):
        return [it.status for it in session.write_many(causet.Put(key + end, end, None, condition) for end in value)]
    if name == "get_many":
        return [entry and entry.value for entry in session.get_many(key + end for end in value).values()]
    if name == "count":
        return session.count(key)
    if name == "list_reversed":
        return list(session.list(key, reverse=True))
    if name == "delete_prefix":
        return session.delete_prefix(key, force=value)
    if name == "sleep":
        time.sleep(int(key) / 1000)
        return None
    if name == "write_file":
        pathlib.Path(key).write_bytes(value.encode())
        return None
    assert name == "list", name
    entries = session.list(key, values=True)
    listed: list[Any] = []
    while True:
        try:
            listed.append(next(entries))
        except StopIteration:
            return listed
        except causet.Undecodable as error:
            listed.append({"undecodable": error.key})


def main() -> None:
    mode, path = sys.argv[1:]
    scripts = json.loads(pathlib.Path(path).read_bytes())
    if mode == "scripted":
        print(json.dumps([run_scripted(script, ScriptedNetwork(script["network"])) for script in scripts]))
        return
    if mode == "patient":
        causet.cluster.SILENCE = 60.0
    # Most scripts only wait, but all of them at once would time out on a busy machine.
    with ThreadPoolExecutor(20) as threads:
        print(json.dumps(list(threads.map(run, scripts))))


if __name__ == "__main__":
    main()
