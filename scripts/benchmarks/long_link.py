"""Relays TCP connections on loopback as a link between two regions would: with a delay, or not at all."""

import asyncio
import contextlib
import threading
import time
from collections.abc import Iterator, Mapping
from functools import partial


class LongLink:
    """While `is_cut` is true, the link holds all bytes back."""

    def __init__(self, round_trip_seconds: float) -> None:
        self.delay_seconds = round_trip_seconds / 2
        self.is_cut = False

    @contextlib.contextmanager
    def relaying(self, targets: Mapping[str, str]) -> Iterator[None]:
        """Listens on each key of `targets`, and connects to its value."""
        is_listening, is_over = threading.Event(), threading.Event()

        async def serve() -> None:
            servers = [await asyncio.start_server(partial(self._relay, target), *split(it)) for it, target in targets.items()]
            is_listening.set()
            await asyncio.to_thread(is_over.wait)
            for server in servers:
                server.close()

        thread = threading.Thread(target=lambda: asyncio.run(serve()))
        thread.start()
        try:
            if not is_listening.wait(10):
                raise OSError(f"cannot listen on {', '.join(targets)}")
            yield
        finally:
            is_over.set()
            thread.join()

    async def _relay(self, target: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            far_reader, far_writer = await asyncio.open_connection(*split(target))
            with contextlib.closing(far_writer):
                await asyncio.gather(self._carry(reader, far_writer), self._carry(far_reader, writer))

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # Each piece has the time of its arrival. An empty one ends the stream.
        in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

        async def receive() -> None:
            with contextlib.suppress(OSError):
                while piece := await reader.read(1 << 16):
                    in_flight.put_nowait((time.monotonic() + self.delay_seconds, piece))
            in_flight.put_nowait((time.monotonic() + self.delay_seconds, b""))

        async def deliver() -> None:
            while True:
                arrival, piece = await in_flight.get()
                await asyncio.sleep(arrival - time.monotonic())
                while self.is_cut:
                    await asyncio.sleep(self.delay_seconds)
                if not piece:
                    return writer.close()
                writer.write(piece)

        await asyncio.gather(receive(), deliver())


def split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)
