"""Looks up what a lake may hold, and whether its blocks are still on the chain."""

import shutil
from collections.abc import Iterator
from pathlib import Path

from sqlalchemy import Connection, select

from twinledger.core.ledger.state import StateView
from twinledger.core.twins.private.bindings import find_numbered_twin, private_series_of
from twinledger.core.twins.private.collections import Collection, changes
from twinledger.core.twins.private.days import Day
from twinledger.mirror.database import schema
from twinledger.mirror.lake.manifest import Head


def lost_slots(state: StateView, record: Collection, member: str, revision: int) -> Iterator[int]:
    """Yields the slots that a member must not hold, of the twins changed after a revision."""
    collection = record.id
    revisions = range(revision + 1, record.revision + 1)
    for number in {
        change.twin for change in changes(state, collection, revisions) if change.erases
    }:
        for series in private_series_of(state, find_numbered_twin(state, number) or ""):
            for slot, binding in series.slots(number).items():
                if not binding.is_held_by(member) and binding.collection == collection:
                    yield slot


def sealed_segments(record: Day, owner: str) -> int:
    """Returns how many of a day's segments are in a seal for which its owner vouches."""
    return max((seal.segments for seal in record.seals if owner in seal.vouchers), default=0)


def is_on_chain(connection: Connection, head: Head) -> bool:
    """Returns whether the database has the block on which a lake rests. A recovery can lose it."""
    blocks = schema.blocks.c
    query = select(blocks.hash).where(blocks.height == head.block_height)
    return not head.block_hash or connection.scalar(query) == head.block_hash


def series_quota_bytes(folder: Path, configured: int | None) -> int:
    """Returns the room for one other member: by default a quarter of the disk, as at a node."""
    return shutil.disk_usage(folder).total // 4 if configured is None else configured
