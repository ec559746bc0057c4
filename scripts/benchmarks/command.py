"""Measures causet beside a bare handler, Redis and etcd, and writes the benchmark page.

  requests    CPU, throughput and latency of GET and PUT, beside the peers
  clusters    the same for 1, 3 and 5 replicas and for two shards, in memory and on disk
  visibility  time from a write's acknowledgement until a peer returns it
  keys        resident bytes for each key, and CPU of a PUT among a million keys
  values      CPU of a PUT as the value grows from 100 bytes to 1 MB
  overload    more than the sustainable rate of writes, with and without load shedding

A run takes about 15 minutes after the build, and needs Linux and a quiet machine. Peers that are not
installed (redis-server, redis-benchmark, webdis, etcd) are left out. All traffic stays on 127.0.0.1.

New results replace those of the same sections in target/benchmark/results.json. Once that file has all
sections, the run rewrites docs/reference/performance.md, its charts, and the headline in README.md.
"""

# mypy: allow-untyped-calls

import argparse
import resource
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from local_cluster import REPOSITORY, TARGET, Violation, binary, run

from . import (
    costs,
    machine,
    overload,
    page,
    results,
    scaling,
    sections,
    summary,
    visibility,
)
from .plan import Plan, progress
from .results import SECTIONS, Results

MEASUREMENTS: dict[str, Callable[[Plan], Results]] = {
    "requests": lambda plan: {"requests": costs.requests(plan)},
    "clusters": lambda plan: {"clusters": costs.clusters(plan)},
    "visibility": lambda plan: {"visibility": visibility.measure(plan)},
    "keys": lambda plan: {"keys": scaling.keys(plan)},
    "values": lambda plan: {"values": scaling.values(plan)},
    "overload": lambda plan: {"overload": overload.measure(plan)},
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--only", nargs="+", choices=SECTIONS, metavar="SECTION", help="measure only these sections")
    what.add_argument("--render", action="store_true", help="measure nothing, and write the page from the saved results")
    parser.add_argument("--binary", help="the causet to run (default: built from this tree)")
    parser.add_argument("--bare", help="the bare handler to run (default: built from examples/bare.rs)")
    parser.add_argument("--rounds", type=int, help="of each section (default: 3 to 7, by section)")
    parser.add_argument("--output", type=Path, metavar="DIR", help="keep the results and write the pages in DIR, not in the repository")
    parser.add_argument("--quick", action="store_true", help="try the script with a tenth of the durations and keys; needs --output")
    options = parser.parse_args()
    if options.rounds is not None and options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.quick and not options.output:
        parser.error("--quick needs --output, because its figures are too rough for the page")
    return options


def bare_handler(given: str | None) -> Path:
    if given:
        if not Path(given).is_file():
            raise Violation(f"{given}: no such program; give --bare the path of a build of examples/bare.rs")
        return Path(given).resolve()
    if subprocess.run(["cargo", "build", "--release", "--locked", "--example", "bare"], cwd=REPOSITORY, check=False).returncode:
        raise Violation("the build of the bare handler has failed")
    return TARGET / "release" / "examples" / "bare"


def prepare_process() -> None:
    # An exception ends the servers, and the default action of SIGTERM would leave them running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # The usual temporary directory may be in memory, where syncs cost nothing.
    scratch = TARGET / "benchmark"
    scratch.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = str(scratch.resolve())


def measure(options: argparse.Namespace, file: Path) -> Results:
    """Saves the results after each section, so that a failure does not lose the earlier ones."""
    prepare_process()
    causet, bare = binary(options.binary).resolve(), bare_handler(options.bare)
    saved = results.read(file) if options.only and file.exists() else Results()
    for section in options.only or SECTIONS:
        setup = machine.describe(causet, is_built_here=not options.binary)
        saved.update(MEASUREMENTS[section](Plan(section, causet, bare, 0.1 if options.quick else 1, options.rounds, setup)))
        saved.setdefault("setups", {})[section] = setup
        results.save(file, saved)
    progress(f"saved {file}")
    return saved


def benchmark() -> None:
    options = parse_arguments()
    file = (options.output or TARGET / "benchmark") / "results.json"
    saved = results.read(file) if options.render else measure(options, file)
    for section in options.only or ():
        print(sections.render(section, saved), end="\n\n")
    print(summary.targets_table(saved))
    if absent := [section for section in SECTIONS if section not in saved]:
        progress(f"the page is unchanged until these sections are measured too: {' '.join(absent)}")
        return
    for path in page.write(saved, REPOSITORY, options.output or REPOSITORY):
        progress(f"wrote {path}")


def main() -> None:
    run(benchmark)
