"""TCP relays that stand for the network: the link between the sites, and their load balancers."""

import asyncio
import contextlib
import time
from collections.abc import Sequence

Address = tuple[str, int]


class Link:
    """Delays all bytes, and holds them back while it is cut."""

    def __init__(self, delay_s: float) -> None:
        self.delay_s = delay_s
        self.is_up = asyncio.Event()
        self.is_up.set()

    async def listen(self, port: int, targets: Sequence[Address]) -> asyncio.Server:
        """Relays each connection to the first of the targets that accepts it."""

        async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError):
                for target in targets:
                    try:
                        far_reader, far_writer = await asyncio.open_connection(*target)
                    except OSError:
                        continue
                    await asyncio.gather(self._carry(reader, far_writer), self._carry(far_reader, writer))
                    return

        return await asyncio.start_server(relay, "127.0.0.1", port)

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(maxsize=1024)

        async def send() -> None:
            with contextlib.suppress(OSError):
                while data := await reader.read(65536):
                    await under_way.put((time.monotonic() + self.delay_s, data))
            await under_way.put((0.0, b""))

        sending = asyncio.create_task(send())
        try:
            with contextlib.suppress(OSError):
                while (packet := await under_way.get())[1]:
                    await asyncio.sleep(packet[0] - time.monotonic())
                    await self.is_up.wait()
                    writer.write(packet[1])
                    await writer.drain()
        finally:
            sending.cancel()
            writer.close()
