"""The client of causet for asyncio. It needs the extra `causet[aio]`.

    >>> session = causet.aio.Session(["127.0.0.1:8090", "127.0.0.1:8091"])
    >>> version = await session.put("dinner", {"dish": "soup", "for": 2})
    >>> (await session.get("dinner")).value
    {'dish': 'soup', 'for': 2}

Entries, writes and errors are those of the package `causet`.
"""

try:
    from .session import Session
except ModuleNotFoundError as error:
    if error.name != "h11":
        raise
    raise ModuleNotFoundError("causet.aio needs h11; install causet[aio]", name="h11") from None

from .watch import Mirror, Watch

__all__ = ["Mirror", "Session", "Watch"]
