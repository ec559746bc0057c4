"""Measures causet beside Redis, Valkey and etcd, and writes the figures of the manual.

  costs       CPU time of GET and PUT: in memory, on disk, in shards and secured, beside Redis
  redis-port  CPU time for a command at the Redis port, beside Redis and Valkey
  sites       CPU time at a site's home and at a relaying node
  deployed    CPU time, memory, disk writes and capacity of a site on disk, beside Redis and Valkey
  scripting   CPU time of scripts and of a message to 100 subscribers, and waits for a long script, beside Redis and Valkey
  strings     memory, traffic and CPU time of sessions and pages at that port, beside Redis and Valkey
  collections CPU time at 10 to 50,000 parts, of queues, of sharded pipelines and of FLUSHDB, beside Redis
  batches     CPU time for a key in batches of 50 to 1,000, on six nodes
  patches     CPU time for an increment of one key, an add to a set and a touch, beside a PUT
  large       CPU time for a PUT of 100 KB, and the traffic of a page between zones
  scale-out   PUTs a second of 3 and of 12 nodes, each limited to a tenth of a core; needs Docker
  visibility  time until a write is acknowledged, and until a peer returns it
  footprint   memory, files and start time of one server with a million keys
  memory      memory of one server for a session with a TTL, a touched one, and a member of a set
  small-keys  memory of one server for a counter, a small object or set, and a saved session
  pauses      the longest pause during background work on a million keys
  eviction    hit rate of a cache with room for a fifth of the keys, beside Redis' allkeys-lru
  python      CPU time of a read in a Python program, beside redis-py
  django      time of a Django request that reads or writes its session, beside Redis

Allow half an hour after the build. The script needs Linux and a quiet machine. Peers that are not
installed (redis-server, valkey-server, etcd) are left out. All traffic stays on 127.0.0.1.
If a section fails, the others are still measured and written, and the exit code is 1.
After an interruption, --render writes the finished sections, and --only adds the others.

New results replace those of the same sections in target/benchmark/results.json. The script then rewrites
the sections of docs/internals/benchmarks.md that this file has, and leaves the others as they are.
The summary in docs/reference/performance.md, its chart and the headline in README.md need `deployed`.
The table for sizing also needs `strings`, `large` and `small-keys`.
"""

# mypy: allow-untyped-calls

import argparse
import copy
import logging
import resource
import signal
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from local_cluster import REPOSITORY, TARGET, Violation, binary, run

from . import (
    batches,
    collection_costs,
    costs,
    deployed,
    eviction,
    failovers,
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
    script_builds,
    scripting,
    sites,
    small_keys,
    strings,
    subjects,
    visibility,
    waiters,
    wide,
    write_builds,
)
from .plan import Plan, progress
from .results import SECTIONS, Results, Section

MEASUREMENTS: dict[str, Callable[[Plan], Section]] = {
    "costs": costs.measure,
    "redis-port": redis_port.measure,
    "sites": sites.measure,
    "deployed": deployed.measure,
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
    what.add_argument("--failovers", action="store_true", help="only time a region's failovers, and count the errors of planned changes")
    parser.add_argument("--instructions", action="store_true", help="with --against, count instructions; needs valgrind")
    parser.add_argument("--scripts", action="store_true", help="with --against, compare a limiter's script and long scripts")
    parser.add_argument("--writes", action="store_true", help="with --against, compare the writes of a deployed site")
    parser.add_argument("--idle-keys", type=int, default=0, metavar="N", help="with --writes, first store N sessions that stay idle")
    parser.add_argument("--waiters", action="store_true", help="only print the rows of `deployed` on BRPOP; allows --against")
    parser.add_argument(
        "--strings",
        nargs="*",
        metavar="ROW",
        help=f"only print these rows of `strings`, such as 'cpu-*' (default: {' '.join(strings.BESIDE_REDIS)};"
        f" with --against: {' '.join(strings.BESIDE_A_BUILD)})",
    )
    parser.add_argument(
        "--wide",
        nargs="*",
        metavar="SHAPE",
        help="only print the CPU time of all families of commands, or of shapes such as 'one/hash/*'; allows --against",
    )
    parser.add_argument("--binary", help="the causet to run (default: built from this tree)")
    parser.add_argument("--commit", help="the commit from which --binary was built, for the page")
    parser.add_argument("--passes", type=int, default=1, help="extend two runs that differ by over a tenth up to this many passes (default 1)")
    parser.add_argument("--output", type=Path, metavar="DIR", help="keep the results and write the pages in DIR, not in the repository")
    parser.add_argument("--quick", action="store_true", help="try the script with a tenth of the durations and keys; needs --output")
    options = parser.parse_args()
    if options.passes < 1:
        parser.error("--passes must be at least 1")
    if options.commit and not options.binary:
        parser.error("--commit needs --binary")
    if options.instructions and not options.against:
        parser.error("--instructions needs --against")
    if options.scripts and (not options.against or options.instructions or options.strings is not None):
        parser.error("--scripts needs --against, and cannot be combined with --instructions or --strings")
    if options.strings is not None and (options.only or options.render or options.instructions or options.output):
        parser.error("--strings cannot be combined with --only, --render, --instructions or --output")
    if options.collections is not None and (options.strings is not None or options.output):
        parser.error("--collections cannot be combined with --strings or --output")
    if options.writes and (not options.against or options.instructions or options.scripts or options.strings is not None):
        parser.error("--writes needs --against, and cannot be combined with --instructions, --scripts or --strings")
    if options.idle_keys < 0 or (options.idle_keys and not options.writes):
        parser.error("--idle-keys needs --writes, and cannot be negative")
    other_modes = options.only, options.render, options.instructions, options.scripts, options.writes, options.output, options.quick
    if options.waiters and (any(other_modes) or options.strings is not None or options.collections is not None):
        parser.error("--waiters can be combined only with --binary and --against")
    if options.failovers and (options.waiters or options.strings is not None or options.output):
        parser.error("--failovers can be combined only with --binary, --commit and --quick")
    row_modes = options.strings, options.collections
    if options.wide is not None and (any(other_modes) or options.waiters or options.failovers or row_modes != (None, None)):
        parser.error("--wide can be combined only with --binary, --commit and --against")
    only_prints = options.against or options.failovers or row_modes != (None, None)
    if options.quick and not (options.output or only_prints):
        parser.error("--quick needs --output, because its figures are too rough for the page")
    return options


def prepare_process() -> None:
    # An exception ends the servers, and the default action of SIGTERM would leave them running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # The usual temporary directory may be in memory, where syncs cost nothing.
    scratch = TARGET / "benchmark"
    scratch.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = str(scratch.resolve())


def planner(options: argparse.Namespace) -> Callable[[str], Plan]:
    """Builds causet if necessary. Returns a function that gives the plan of a section."""
    prepare_process()
    causet, scale = binary(options.binary).resolve(), 0.1 if options.quick else 1
    commit = options.commit if options.binary else machine.head_commit()
    # A run that passes midnight keeps one date.
    setup = machine.describe(causet, commit)
    return lambda section: Plan(section, causet, scale, options.passes, copy.deepcopy(setup))


def has_failed_rows(section: Section) -> bool:
    return results.FAILED in section["setup"]["missing"].values()


def print_rows(section: Section, name: str) -> None:
    print(page.section_text(section, name))
    if has_failed_rows(section):
        raise Violation("some rows have no figures")


def measure(sections: Sequence[str], plan_of: Callable[[str], Plan], saved: Results, file: Path) -> list[str]:
    """Adds each section to `saved`, and writes that to `file`. Returns those with a failure."""
    failed = []
    for name in sections:
        try:
            section = MEASUREMENTS[name](plan_of(name))
            # A section that cannot be rendered would prevent the whole page.
            print(page.section_text(section, name), end="\n\n", flush=True)
        except Exception:
            logging.getLogger(__name__).exception("%s: FAILED", name)
            failed.append(name)
        else:
            saved[name] = section
            results.save(file, saved)
            progress(f"{name}: saved in {file}")
            if has_failed_rows(section):
                failed.append(name)
    return failed


def measure_strings(options: argparse.Namespace) -> Section:
    rows = strings.select(options.strings, is_beside_redis=not options.against)
    plan = planner(options)("strings")
    return strings.against(plan, binary(options.against).resolve(), rows) if options.against else strings.measure(plan, rows)


def measure_waiters(options: argparse.Namespace) -> Section:
    plan = planner(options)("deployed")
    if options.against:
        return waiters.measure(plan, dict(zip(subjects.BUILDS, (binary(options.against).resolve(), plan.causet))))
    return waiters.measure(plan, {"causet": plan.causet})


def benchmark() -> None:
    options = parse_arguments()
    if options.failovers:
        failovers.report(planner(options)("failovers"))
        return
    if options.wide is not None:
        shapes = wide.select(options.wide)
        wide.report(planner(options)("wide"), binary(options.against).resolve() if options.against else None, shapes)
        return
    if options.waiters:
        print_rows(measure_waiters(options), "deployed")
        return
    if options.strings is not None:
        print_rows(measure_strings(options), "strings")
        return
    if options.collections is not None:
        rows = collection_costs.select(options.collections)
        print_rows(collection_costs.measure(planner(options)("collections"), rows), "collections")
        return
    if options.writes:
        print_rows(write_builds.against(planner(options)("deployed"), binary(options.against).resolve(), options.idle_keys), "deployed")
        return
    if options.scripts:
        print_rows(script_builds.against(planner(options)("scripting"), binary(options.against).resolve()), "scripting")
        return
    if options.against:
        compare, other = instructions.against if options.instructions else costs.against, binary(options.against).resolve()
        print(page.section_text(compare(planner(options)("comparison"), other)))
        return
    file = (options.output or TARGET / "benchmark") / "results.json"
    saved = results.read(file) if options.render or (options.only and file.exists()) else {}
    failed = [] if options.render else measure(options.only or SECTIONS, planner(options), saved, file)
    if absent := [section for section in SECTIONS if section not in saved]:
        progress(f"the pages keep their figures for these sections: {' '.join(absent)}")
    for path in page.write(saved, REPOSITORY, options.output or REPOSITORY):
        progress(f"wrote {path}")
    if failed:
        raise Violation(f"some sections lack new figures; repeat them with --only {' '.join(failed)}")


def main() -> None:
    run(benchmark)
