"""Writes docs/formats/vectors-3.json: a chain that begins with protocol 3, and its segments.

python -m tests.unit.core.execution.vectors_3 > docs/formats/vectors-3.json

The files' bytes depend on the version of zlib, so the tests read the released vectors and do not
make them again.
"""

import json
import sys
from unittest.mock import patch

from tests.support.execution.legs import hand
from tests.support.execution.protocol_2 import signed_genesis
from tests.support.proofs.holder import Holder
from tests.unit.core.execution.vectors import executed
from twinledger.client import operations as op
from twinledger.core.segments.files import SEAL, SegmentFile, pack


class Recorded(Holder):
    """It keeps each file, and commits its true hash."""

    def __init__(self) -> None:
        super().__init__(signed_genesis(3))
        self.packed = []

    def _store(self, leaves, limits):
        with patch("secrets.token_bytes", self._chance.randbytes):
            packed, raw = pack(leaves, limits)
        self.files[packed.root] = SegmentFile.of(raw, packed.root, limits)
        kind = "seal" if limits is SEAL else "segment"
        self.packed.append({"kind": kind, "root": packed.root.hex(), "file": raw.hex()})
        return packed


def text() -> str:
    it = Recorded()
    it.bind("flow", "state")
    it.send(0, it.leaf(1, 1.5, 2.25, 99.0), it.leaf(2, 4, 5), it.leaf(1, "on", series="state"))
    it.correct(1, 2, 99.0, 3.0)
    it.make_seal(0, confirms=True)
    it.do(op.erase_series("pump", ["state"]))
    hand(it, "maker")
    first, *later = it.blocks
    genesis = {
        "file": it.genesis.raw.decode(),
        "anchor": it.genesis.anchor.hex(),
        "chain_id": it.genesis.chain_id.hex(),
    }
    vectors = {
        "genesis": genesis | executed(first),
        "blocks": [executed(each) for each in later],
        "files": it.packed,
    }
    return json.dumps(vectors, indent=1) + "\n"


if __name__ == "__main__":
    sys.stdout.write(text())
