"""Mirrors the prefix `m-` while tests/black_box/clients/mirrors.rs makes nodes fail.

    [TOKEN=...] python3 mirroring.py NODE...

The program prints the mirror's state as a line of JSON when it has changed, until standard input ends.
"""

from __future__ import annotations

import json
import os
import sys
from concurrent.futures import wait

import causet
from causet.background import in_background


def main() -> None:
    input_ended = in_background("input", lambda: os.read(sys.stdin.fileno(), 1))
    printed = None
    with causet.Session(sys.argv[1:], deadline=60, token=os.environ.get("TOKEN")).mirror("m-") as mirror:
        while not wait([input_ended], 0.1).done:
            try:
                state = {"current": mirror.is_current, "contents": dict(mirror.items())}
            except causet.Denied:
                continue
            if state != printed:
                print(json.dumps(state), flush=True)
                printed = state


if __name__ == "__main__":
    main()
