"""Compares the scripts of two builds in one run, beside Redis. The ratios refer to the other build."""

# mypy: allow-untyped-calls

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from local_cluster import Cluster

from . import deployed, scripting, sites, subjects
from .deployed import CPU_ROUNDS, LIMITER_ROWS, Deployment
from .plan import Plan, turns
from .results import REDIS, Section
from .rows import Figures, has_programs, isolated, section_of

LONG_ROWS = scripting.CALL_ROWS | scripting.WAIT_ROWS

SiteStarter = Callable[[Plan], contextlib.AbstractContextManager[sites.Subject]]


def site_in_memory(plan: Plan) -> contextlib.AbstractContextManager[sites.Subject]:
    return sites.running(sites.HOME, Cluster(plan.causet))


@contextlib.contextmanager
def running(plan: Plan, other: Path, start_site: SiteStarter, peer: subjects.Subject) -> Iterator[list[Deployment]]:
    with contextlib.ExitStack() as stack:
        deployments = []
        for name, program in zip(subjects.BUILDS, (other, plan.causet)):
            site = stack.enter_context(start_site(replace(plan, causet=program)))
            deployments.append(Deployment(name, site.entry, site.undisturbed))
        if plan.available(peer):
            deployments.append(deployed.with_primary(REDIS, stack.enter_context(peer.start())))
        yield deployments


def measure_limiters(plan: Plan, other: Path) -> Figures:
    with running(plan, other, deployed.running_site, subjects.redis_on_disk()) as deployments:
        yield from deployed.take_turns(plan, deployments, LIMITER_ROWS, deployed.cpu_us, CPU_ROUNDS)


def measure_long_scripts(plan: Plan, other: Path) -> Figures:
    def one_round(deployment: Deployment, row: scripting.Row, scale: float) -> float:
        return deployment.measure(lambda servers: row(servers, scale))

    with running(plan, other, site_in_memory, subjects.plain_redis()) as deployments:
        for title, row in LONG_ROWS.items():
            for it in deployments:
                one_round(it, row, plan.scale / 5)
            for it in turns(deployments, CPU_ROUNDS):
                yield it.name, title, one_round(it, row, plan.scale)


def against(plan: Plan, other: Path) -> Section:
    def figures() -> Figures:
        yield from isolated(plan, LIMITER_ROWS, measure_limiters(plan, other))
        yield from isolated(plan, LONG_ROWS, measure_long_scripts(plan, other))

    titles = [it for it in [*LIMITER_ROWS, *LONG_ROWS] if has_programs(plan, it)]
    return section_of(plan, scripting.units(titles), figures() if titles else iter(()))
