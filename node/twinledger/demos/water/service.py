"""Adds something that only two members see: a pump's service, with its price and a picture."""

import math
import struct
import zlib
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from twinledger.client import connect
from twinledger.demos.water.gateways import MAINTENANCE, UTILITY
from twinledger.demos.water.scenario import operator_of
from twinledger.devnet.layout import Layout

_WIDTH: Final = 560
_HEIGHT: Final = 140
_PALETTE: Final = bytes.fromhex("ffffff 2b6a94")


async def record_service(layout: Layout, pump: str) -> None:
    """Stores a price and a picture as the maintenance firm, for itself and the utility only."""
    workshop, readers = layout.identity(operator_of(MAINTENANCE)), [f"member:{UTILITY}"]
    async with connect(profile=layout.profile, identity=workshop) as ledger:
        await ledger.content.set(pump, {"servicePrice": 4200.0}, readers=readers)
        await ledger.content.attach(pump, _vibration(), name="vibration.png", readers=readers)


def _vibration() -> bytes:
    """Returns the picture of an invented trace."""
    trace = [
        _HEIGHT / 2 + 40 * math.sin(x / 14) + 14 * math.sin(x / 3.1) for x in range(_WIDTH + 1)
    ]
    spans = [(min(pair) - 1, max(pair) + 1) for pair in pairwise(trace)]
    return _png([bytes(low <= y <= high for low, high in spans) for y in range(_HEIGHT)])


def _png(rows: Sequence[bytes]) -> bytes:
    """Returns a PNG whose pixels are indexes into `_PALETTE`."""
    chunks = (
        b"IHDR" + struct.pack(">2I5B", len(rows[0]), len(rows), 8, 3, 0, 0, 0),
        b"PLTE" + _PALETTE,
        b"IDAT" + zlib.compress(b"".join(b"\0" + row for row in rows)),
        b"IEND",
    )
    return b"\x89PNG\r\n\x1a\n" + b"".join(
        struct.pack(">I", len(each) - 4) + each + struct.pack(">I", zlib.crc32(each))
        for each in chunks
    )
