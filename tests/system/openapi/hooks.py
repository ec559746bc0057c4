"""Hooks for schemathesis: stricter checks, and a guard for requests that change the cluster.

A node connects to any address that `PUT /view` names, and looks up any host name. The guard
therefore replaces each address with one that the test owns. It sits in the transport, which the
requests of all phases and checks pass.
"""

import json
import os
import re
import time
import zlib
from typing import Any

import requests
import schemathesis
from requests.adapters import HTTPAdapter

SPARE_NODE = os.environ["SPARE_NODE"]
UNUSED_ADDRESS = os.environ["UNUSED_ADDRESS"]


def confined(body: bytes, may_join: bool) -> bytes:
    """Returns a body like `body` that names no foreign address and keeps the cluster sharded."""
    try:
        fields = json.loads(body)
    except (ValueError, RecursionError):
        # The node's parser might accept what this one refuses.
        return b'{"socket-address":'
    if isinstance(fields, dict):
        address = fields.get("socket-address")
        # A text without a port is malformed, and can stay.
        if isinstance(address, str) and re.search(r":\d", address):
            # A member that never responds would hold up every reshard.
            is_spare = may_join or zlib.crc32(body) % 2 == 0
            fields["socket-address"] = SPARE_NODE if is_spare else UNUSED_ADDRESS
        if json.dumps(fields.get("shard-count")) in ("1", "1.0"):
            fields["shard-count"] = 2
    return json.dumps(fields).encode()


unguarded_send = HTTPAdapter.send


def guarded_send(
    adapter: HTTPAdapter, request: requests.PreparedRequest, *args: Any, **kwargs: Any
) -> requests.Response:
    path = request.path_url.partition("?")[0]
    if request.body and not path.startswith("/kvs/"):
        body = request.body.encode() if isinstance(request.body, str) else request.body
        assert isinstance(body, bytes)
        request.body = confined(body, may_join=(request.method, path) == ("PUT", "/view"))
        request.prepare_content_length(request.body)
    return unguarded_send(adapter, request, *args, **kwargs)


HTTPAdapter.send = guarded_send  # type: ignore[assignment, method-assign]


def forbid_other_fields(schema: Any) -> None:
    if isinstance(schema, dict):
        if "properties" in schema:
            schema.setdefault("additionalProperties", False)
        for inner in schema.values():
            forbid_other_fields(inner)


def future_metadata(seconds: int) -> str:
    """Returns metadata that names a write in every shard, this many seconds from now."""
    stamp = (int(time.time()) + seconds) * 1000 * 1024
    clocks = {shard: {f"{SPARE_NODE}@1": stamp} for shard in ("0/1", "0/2", "1/2")}
    return json.dumps({"stamp": stamp, "clocks": clocks})


@schemathesis.hook
def before_load_schema(_context: schemathesis.HookContext, document: dict[str, Any]) -> None:
    # The published schemas allow other fields, so that generated clients survive later versions.
    for name, schema in document["components"]["schemas"].items():
        if not name.endswith("Request"):
            forbid_other_fields(schema)
    # Metadata is opaque, so no generated request would get a 503.
    header = document["components"]["parameters"]["CausalMetadata"]
    header["examples"] = {
        "first": {"value": header.pop("example")},
        "unmet": {"value": future_metadata(50)},
        "skewed": {"value": future_metadata(3600)},
    }


@schemathesis.hook
def after_load_schema(_context: schemathesis.HookContext, schema: Any) -> None:
    """Validates the whole document against the schema of OpenAPI 3.1."""
    schema.validate()


@schemathesis.hook
def before_call(_context: schemathesis.HookContext, case: Any, _kwargs: dict[str, Any]) -> None:
    """Asks for the console as a browser does. OpenAPI cannot describe `Accept` as a parameter."""
    if case.path == "/":
        case.headers["Accept"] = "text/html"


@schemathesis.check
def error_is_described(
    _context: schemathesis.CheckContext, response: schemathesis.Response, case: Any
) -> None:
    """Fails unless the examples for the response's status include its error text."""
    method = case.operation.method
    # The coverage phase also sends methods that are not the operation's.
    if response.status_code < 400 or method == "head" or case.method.lower() != method:
        return
    document = case.operation.schema.raw_schema

    def resolve(item: Any) -> Any:
        if "$ref" not in item:
            return item
        kind, name = item["$ref"].split("/")[-2:]
        return document["components"][kind][name]

    responses = document["paths"][case.path][method]["responses"]
    assert str(response.status_code) in responses, "the status is not described"
    content = resolve(responses[str(response.status_code)])["content"]["application/json"]
    texts = [resolve(example)["value"]["error"] for example in content["examples"].values()]
    text = response.json()["error"]
    assert text in texts, f"the error {text!r} is not described"
