"""Reads a lake and the answers to its seals, and makes false seals."""

from hashlib import sha256

from pyarrow import parquet

from tests.support.execution.protocol_3 import next_seal
from twinledger.client import operations as op
from twinledger.core.segments.files import SEAL, SegmentFile, pack
from twinledger.core.segments.merging import seal_leaves

CONFIRMED, DISPUTED, OPEN = (("maker/admin",), ()), ((), ("maker/admin",)), ((), ())


def answers(site):
    return site.seals[-1].confirmed, site.seals[-1].disputed


def forge(site, hours, omissions=(), cut=0, **fields):
    packed, raw = pack(seal_leaves(hours, omissions), SEAL)
    site.raw[packed.root] = raw = raw[cut:]
    fields |= {"root": packed.root, "file": sha256(raw).digest()}
    site.run(next_seal(site.mirrored.chain, *site.at, **fields))


def totals(kept, *days):
    with kept.snapshot() as it:
        return it.rows(f"SELECT samples, sum, number FROM {it.totals(None, *days)} ORDER BY slot")


def omitted(kept, site, *slots):
    with kept.snapshot() as it:
        return [
            (each.segment, each.code) for _, each in it.omissions(site.at.collection, slots or None)
        ]


def on_disk(kept):
    return str([parquet.ParquetFile(it).read().to_pylist() for it in kept.lake.folder.glob("*/*")])


def dispute(site):
    seal = site.seals[-1]
    site.run(op.answer_seal(*site.at, number=seal.number, root=seal.root, confirms=False))


def without(site, root, slot):
    return b"".join(SegmentFile.of(site.raw[root], root, SEAL).without([slot]))
