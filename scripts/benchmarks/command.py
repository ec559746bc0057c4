"""Measures causet beside Redis and etcd, and writes the performance page.

  costs       CPU time of GET and PUT: in memory, on disk, in shards and secured, beside Redis
  redis-port  CPU time for a command at the Redis port, beside Redis
  sites       CPU time at a site's home and at a relaying node, beside a cluster without a site; one run
  scripting   CPU time of a limiter's script and of a message to 100 subscribers, beside Redis; one run
  strings     memory, traffic and CPU time of sessions and pages at that port, beside Redis; one run
  collections CPU time at 10 to 50,000 parts, of sharded pipelines and of FLUSHDB, beside Redis; one run
  batches     CPU time for a key in batches of 50 to 1,000, on six nodes
  patches     CPU time for an increment of one key, an add to a set and a touch, beside a PUT
  large       CPU time for a PUT of 100 KB, and the traffic of a page between zones
  scale-out   PUTs a second of 3 and of 12 nodes, each limited to a tenth of a core; needs Docker
  visibility  time until a write is acknowledged, and until a peer returns it
  footprint   memory, files and start time of one server with a million keys
  memory      memory of one server for a session with a TTL, a touched one, a member of a set, and a page
  small-keys  memory of one server for a counter, a small object or set, and a saved session
  pauses      the longest pause during background work on three million keys; one run
  eviction    hit rate of a cache with room for a fifth of the keys, beside Redis' allkeys-lru
  python      CPU time of a read in a Python program, beside redis-py
  django      time of a Django request that reads or writes its session, beside Redis

Each section makes two runs, and extends both until they agree within a tenth. That takes one to two
hours after the build, and needs Linux and a quiet machine. Peers that are not installed
(redis-server, webdis, nutcracker, etcd) are left out. All traffic stays on 127.0.0.1.

New results replace those of the same sections in target/benchmark/results.json. The script then rewrites
the sections of docs/reference/performance.md that this file has, and leaves the others as they are. The
chart needs `costs`, and each summary, such as the headline in README.md, needs all sections that it draws on.
"""

# mypy: allow-untyped-calls

import argparse
import os
import resource
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from local_cluster import REPOSITORY, TARGET, binary, run

from . import (
    batches,
    collection_costs,
    costs,
    eviction,
    footprint,
    instructions,
    large_values,
    machine,
    memory,
    page,
    patches,
    pauses,
    python_client,
    redis_port,
    results,
    scale_out,
    scripting,
    sites,
    small_keys,
    strings,
    visibility,
)
from .plan import Plan, progress
from .results import SECTIONS, Results, Section
from .summaries import HEADLINE_SECTIONS

MEASUREMENTS: dict[str, Callable[[Plan], Section]] = {
    "costs": costs.measure,
    "redis-port": redis_port.measure,
    "sites": sites.measure,
    "scripting": scripting.measure,
    "strings": strings.measure,
    "collections": collection_costs.measure,
    "batches": batches.measure,
    "patches": patches.measure,
    "large": large_values.measure,
    "scale-out": scale_out.measure,
    "visibility": visibility.measure,
    "footprint": footprint.measure,
    "memory": memory.measure,
    "small-keys": small_keys.measure,
    "pauses": pauses.measure,
    "eviction": eviction.measure,
    "python": python_client.measure_reads,
    "django": python_client.measure_django,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--only", nargs="+", choices=SECTIONS, metavar="SECTION", help="measure only these sections")
    what.add_argument("--render", action="store_true", help="measure nothing, and write the page from the saved results")
    what.add_argument("--against", metavar="PROGRAM", help="only compare the CPU time of three replicas with another build's")
    what.add_argument(
        "--collections",
        nargs="*",
        metavar="ROW",
        help=f"only print these rows of `collections`, such as '*-50000' (default: {' '.join(collection_costs.ROWS)})",
    )
    parser.add_argument("--instructions", action="store_true", help="with --against, count instructions; needs valgrind")
    parser.add_argument(
        "--strings",
        nargs="*",
        metavar="ROW",
        help=f"only print these rows of `strings`, such as 'cpu-*' (default: {' '.join(strings.BESIDE_REDIS)};"
        f" with --against: {' '.join(strings.BESIDE_A_BUILD)})",
    )
    parser.add_argument("--binary", help="the causet to run (default: built from this tree)")
    parser.add_argument("--passes", type=int, default=4, help="the most passes of a run (default 4)")
    parser.add_argument("--output", type=Path, metavar="DIR", help="keep the results and write the pages in DIR, not in the repository")
    parser.add_argument("--quick", action="store_true", help="try the script with a tenth of the durations and keys; needs --output")
    options = parser.parse_args()
    if options.passes < 1:
        parser.error("--passes must be at least 1")
    if options.instructions and not options.against:
        parser.error("--instructions needs --against")
    if options.strings is not None and (options.only or options.render or options.instructions or options.output):
        parser.error("--strings cannot be combined with --only, --render, --instructions or --output")
    if options.collections is not None and (options.strings is not None or options.output):
        parser.error("--collections cannot be combined with --strings or --output")
    if options.quick and not (options.output or options.against or options.strings is not None or options.collections is not None):
        parser.error("--quick needs --output, because its figures are too rough for the page")
    return options


def prepare_process() -> None:
    # An exception ends the servers, and the default action of SIGTERM would leave them running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # Debian installs nutcracker there.
    os.environ["PATH"] += os.pathsep + "/usr/sbin"
    # The usual temporary directory may be in memory, where syncs cost nothing.
    scratch = TARGET / "benchmark"
    scratch.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = str(scratch.resolve())


def planner(options: argparse.Namespace) -> Callable[[str], Plan]:
    """Builds causet if necessary. Returns a function that gives the plan of a section."""
    prepare_process()
    causet, scale = binary(options.binary).resolve(), 0.1 if options.quick else 1
    return lambda section: Plan(section, causet, scale, options.passes, machine.describe(causet, is_built_here=not options.binary))


def measure(options: argparse.Namespace, file: Path) -> Results:
    """Saves the results after each section, so that a failure does not lose the earlier ones."""
    plan_of = planner(options)
    saved = results.read(file) if options.only and file.exists() else {}
    for section in options.only or SECTIONS:
        saved[section] = MEASUREMENTS[section](plan_of(section))
        results.save(file, saved)
        print(page.section_text(saved[section], section), end="\n\n", flush=True)
    progress(f"saved {file}")
    return saved


def measure_strings(options: argparse.Namespace) -> Section:
    rows = strings.select(options.strings, is_beside_redis=not options.against)
    plan = planner(options)("strings")
    return strings.against(plan, binary(options.against).resolve(), rows) if options.against else strings.measure(plan, rows)


def benchmark() -> None:
    options = parse_arguments()
    if options.strings is not None:
        print(page.section_text(measure_strings(options), "strings"))
        return
    if options.collections is not None:
        rows = collection_costs.select(options.collections)
        print(page.section_text(collection_costs.measure(planner(options)("collections"), rows), "collections"))
        return
    if options.against:
        compare, other = instructions.against if options.instructions else costs.against, binary(options.against).resolve()
        print(page.section_text(compare(planner(options)("comparison"), other)))
        return
    file = (options.output or TARGET / "benchmark") / "results.json"
    saved = results.read(file) if options.render else measure(options, file)
    if absent := [section for section in SECTIONS if section not in saved]:
        progress(f"the page keeps its figures for these sections: {' '.join(absent)}")
    if set() < saved.keys() & HEADLINE_SECTIONS < HEADLINE_SECTIONS:
        progress(f"the headline in the README is out of date until all these are measured: {' '.join(sorted(HEADLINE_SECTIONS))}")
    for path in page.write(saved, REPOSITORY, options.output or REPOSITORY):
        progress(f"wrote {path}")


def main() -> None:
    run(benchmark)
