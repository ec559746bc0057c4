"""The parts of scripts/benchmark. They need only Python's standard library.

servers    processes, containers, sockets, etcd, redis, subjects, pairs
measuring  plan, load, probes, costs, scale_out, visibility, footprint, memory, pauses, instructions, machine
the port   rows, samples, string_load, string_servers, strings, collection_load, collection_costs
reporting  results, figures, markdown, charts, summaries, page

The reporting modules see only the saved results, so a page can be rendered again without a run.
"""
