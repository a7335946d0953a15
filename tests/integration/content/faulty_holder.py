"""A node that misbehaves as a holder while a file in its folder says so. Only tests start it.

With the file `lie` it alters the chunks that it sends to peers, and with `stall` it withholds them;
both from the third chunk on. With `drip` it sends them slowly, and with `late` it withholds the
header. It notes in `served` the first chunk that each fetch asked for, and in `withheld`
each header. If it starts with the file `scrub`, it checks its store at once;
with `impatient` it gives a slow holder a short turn.
"""

import asyncio
import functools
import sys
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path
from typing import Any

from twinledger.server.content import fetching
from twinledger.server.main import run
from twinledger.server.replication import replicator
from twinledger.server.services.holder_service import HolderService
from twinledger.server.storage.snapshots import format as snapshot_format

HONEST_CHUNKS = 2
CONFIG = Path(sys.argv[sys.argv.index("--config") + 1]).resolve()
honest: Any = HolderService.fetch_content


@functools.wraps(honest)
async def faulty(service: HolderService, request: Any, certificate: Any) -> AsyncIterator[Any]:
    """Answers like an honest node, but for the faults."""
    index = request.read.first_chunk - 1
    with CONFIG.with_name("served").open("a") as served:
        print(request.hello.node_id, request.read.reference.twin_id, index + 1, file=served)
    async with aclosing(honest(service, request, certificate)) as parts:
        async for part in parts:
            if part.header and CONFIG.with_name("late").exists():
                CONFIG.with_name("withheld").write_text(request.read.reference.twin_id)
                while CONFIG.with_name("late").exists():  # noqa: ASYNC110 - another process's
                    await asyncio.sleep(0.02)
            if part.chunk and CONFIG.with_name("drip").exists():
                await asyncio.sleep(3)
            if part.chunk and index >= HONEST_CHUNKS:
                while CONFIG.with_name("stall").exists():  # noqa: ASYNC110 - another process's
                    await asyncio.sleep(0.02)
                if CONFIG.with_name("lie").exists():
                    part.chunk = part.chunk[::-1]
            index += 1
            yield part


if CONFIG.with_name("scrub").exists():
    vars(replicator).update(SCRUB_EVERY_S=1.0, SCRUB_BYTES_PER_S=1 << 40)
if CONFIG.with_name("impatient").exists():
    vars(fetching).update(TURN_S=1.0)
vars(snapshot_format).update(TRAILING=5)
HolderService.fetch_content = faulty  # type: ignore[method-assign,assignment]
sys.exit(run(CONFIG))
