"""The parts of scripts/benchmark. They need only Python's standard library.

servers    processes, etcd, redis, subjects
measuring  plan, load, costs, visibility, scaling, overload, machine
reporting  results, figures, targets, markdown, charts, sections, summary, page

The reporting modules see only the saved results, so a page can be rendered again without a run.
"""
