"""Keeps, in a twin, how far each Kafka partition has been recorded.

A device may not create twins, so all partitions share one. Its version would make the connectors
reject each other. Instead each position is a property with a random name, its *token*. A move
deletes that property and sets a new one. The ledger rejects the deletion of a missing property, so
that is a compare-and-set for one partition. A first position replaces the *roster* likewise.
"""

import base64
import json
import secrets
import zlib
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from operator import itemgetter
from typing import Final, NamedTuple

from twinledger.client import Ledger, Rejected, Twin, Wait, operations
from twinledger.client.internal.writing import receipt_of, writer_of
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of

ALL: Final = -1
"""The mask of a message that is settled. Otherwise bit n is set if its n-th reading is."""
UNKNOWN: Final = -2
"""The mask of a message that was settled in part, under other mappings."""

PATH: Final = "positions"
_ROSTER: Final = "format 1"
_STEPS_BYTES_MAX: Final = 16 << 20
_OF_THE_SIGNER: Final = (Code.UNKNOWN_SIGNER, Code.IDENTITY_REVOKED, Code.IDENTITY_NOT_VALID)


class Partition(NamedTuple):
    """A partition of a topic."""

    topic: str
    number: int

    def __str__(self) -> str:
        return f"{self.topic}:{self.number}"


@dataclass(frozen=True)
class Position:
    """The readings of one partition that are settled: recorded, discarded or set aside.

    Attributes:
        cluster: The id of the cluster.
        topic_id: The id of the topic, which changes if it is deleted and made again.
        steps: Ascending offsets, each with the mask of the messages from there on. The mask before
            the first is ALL, and the last is 0. Between two batches there is only one.
        mappings: The digest of the mappings by which the masks count readings.
        group: The consumer group that last took the partition.
        claim: That group's `Settings.claim` of the topic.
        has_met_private: Whether a mapping without readers has ever named a private series.
        anchor: The last message read, if any: its offset, a salted digest of its time, its epoch.
        letters: The latest bundle of this partition's messages that were set aside.
        letters_topic: The topic of that bundle.
        gaps: How often messages were deleted before they were settled.
        last_gap: A sentence about the latest time.
    """

    cluster: str
    topic_id: str
    steps: tuple[tuple[int, int], ...]
    mappings: str = ""
    anchor: tuple[int, ...] = ()
    letters: str = ""
    gaps: int = 0
    last_gap: str = ""
    group: str = ""
    claim: str = ""
    has_met_private: bool = False
    letters_topic: str = ""

    @property
    def offset(self) -> int:
        """All messages before this offset are settled."""
        return self.steps[0][0]

    def mask_at(self, offset: int) -> int:
        """Returns the mask of a message."""
        if offset >= self.steps[-1][0]:
            return 0
        index = bisect_right(self.steps, offset, key=itemgetter(0))
        return self.steps[index - 1][1] if index else ALL

    def advanced(self, masks: Mapping[int, int], end: int) -> "Position":
        """Takes the masks, by ascending offset, of all unsettled messages before `end`."""
        steps = []
        previous = ALL
        later = [(offset, mask) for offset, mask in self.steps if offset > end]
        for offset, mask in (*masks.items(), (end, self.mask_at(end)), *later):
            if mask != previous:
                steps.append((offset, mask))
                previous = mask
        return replace(self, steps=tuple(steps))

    def under(self, mappings: str) -> "Position":
        """Returns it for a connector that may count the readings of a message differently."""
        if mappings == self.mappings:
            return self
        steps = tuple((offset, UNKNOWN if mask > 0 else mask) for offset, mask in self.steps)
        return replace(self, steps=steps, mappings=mappings)


def encoded(partition: Partition, position: Position) -> str:
    """Returns the value of a position's property."""
    fields = {key: value for key, value in vars(position).items() if value and key != "steps"}
    if position.steps[1:]:
        runs = " ".join(f"{b[0] - a[0]:x} {a[1]:x}" for a, b in pairwise(position.steps))
        fields["runs"] = base64.b64encode(zlib.compress(runs.encode())).decode()
    head = {"topic": partition.topic, "partition": partition.number, "offset": position.offset}
    return json.dumps(head | fields, separators=(",", ":"))


def decoded(text: str) -> tuple[Partition, Position]:
    """Reverses `encoded`, or raises ValueError."""
    try:
        fields = {"cluster": "", "topic_id": ""} | json.loads(text)
        partition = Partition(str(fields.pop("topic")), int(fields.pop("partition")))
        packed = base64.b64decode(fields.pop("runs", ""))
        runs = zlib.decompressobj().decompress(packed, _STEPS_BYTES_MAX)
        numbers = [int(word, 16) for word in runs.split()]
        offsets = accumulate([int(fields.pop("offset")), *numbers[::2]])
        steps = tuple(zip(offsets, [*numbers[1::2], 0], strict=True))
        return partition, Position(steps=steps, anchor=tuple(fields.pop("anchor", ())), **fields)
    except (TypeError, KeyError, zlib.error) as error:
        raise ValueError("it is no position") from error


class Outdated(LedgerError):  # noqa: N818 - it is a state of the reader
    """Positions or logs have changed since they were read. Reading them again is the remedy."""

    def __init__(self, detail: str) -> None:
        step = "If this lasts, give all connectors with these positions the same cluster.group."
        super().__init__(Code.READINGS_DELAYED, detail, next_step=step)


class Positions:
    """One connector's copy of the twin. After any error but a rejection it must be read again.

    Attributes:
        of: The position of each partition that has one.
        tokens: The path of each one's property.
    """

    def __init__(self, ledger: Ledger, twin: Twin) -> None:
        self._writer = writer_of(ledger)
        self._twin = twin
        self._roster = ""
        self._ledger = ledger
        self.of: dict[Partition, Position] = {}
        self.tokens: dict[Partition, str] = {}
        for path, value in twin.reported.items():
            if path.partition("/")[0] != PATH:
                continue
            if value == _ROSTER:
                self._roster = path
                continue
            try:
                partition, position = decoded(str(value))
            except ValueError:
                step = "Restore it from the twin's history, or use the release that wrote it."
                raise _unusable(f"{path} of {twin.id} is no position", step) from None
            self.of[partition], self.tokens[partition] = position, path

    @classmethod
    async def read(cls, ledger: Ledger, twin_id: str) -> "Positions":
        """Reads the twin, or raises POSITION_UNUSABLE if it is not the own member's."""
        member = member_of(writer_of(ledger).sender.signer().identity)
        await ledger.linearize()
        try:
            twin = await ledger.twins.get(twin_id)
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                raise
            step = (
                f"Check ledger.positions. Before the very first start, an operator of {member}"
                f" creates the twin {twin_id}. If that id is taken, choose another."
            )
            raise _unusable(f"this identity sees no twin {twin_id}", step) from error
        if twin.owner != member or twin.partial or twin.retired:
            step = f"Set ledger.positions to a twin of {member} that the connector may read whole."
            raise _unusable(f"{twin_id} is another member's, retired or hidden in part", step)
        return cls(ledger, twin)

    @property
    def name(self) -> str:
        """Tells them from the positions in another twin or ledger."""
        return f"{self._ledger.chain_id.hex()[:16]} {self._twin.id}"

    @property
    def has_met_private(self) -> bool:
        """Whether the mappings alone do not tell which messages are private."""
        return any(position.has_met_private for position in self.of.values())

    @property
    def moves_max(self) -> int:
        """How many positions one transaction takes."""
        limits = self._writer.session.limits
        return min(limits.max_transaction_bytes // 4096, limits.max_block_work // 5000, 64)

    async def move(self, moves: Mapping[Partition, Position]) -> None:
        """Commits positions without readings."""
        items = [*moves.items()]
        for start in range(0, len(items), self.moves_max):
            await self.commit((), dict(items[start : start + self.moves_max]))

    async def commit(
        self,
        readings: Sequence[operations.Operation],
        moves: Mapping[Partition, Position],
        lifetime_seconds: float | None = None,
    ) -> None:
        """Commits readings together with the positions after them.

        The receipt needs no proof: if it is false either way, the next move fails.

        Raises:
            Rejected: the readings are at fault.
            Outdated: another transaction has moved one of the positions.
        """
        tokens = {move: _new_token() for move in moves}
        roster = self._roster
        values = {
            tokens[partition]: encoded(partition, position) for partition, position in moves.items()
        }
        former = {self.tokens.get(move, roster) for move in moves}
        if roster in former:
            values[roster := _new_token()] = _ROSTER
        version = self._twin.version if "" in former else None
        update = operations.update_twin(
            self._twin.id, set=values, delete=sorted(former - {""}), expected_version=version
        )
        writer = self._writer
        transaction = await writer.sender.sign([*readings, update], (), lifetime_seconds)
        try:
            receipt = receipt_of(await writer.relay(transaction, Wait.COMMITTED, None))
        except Rejected as error:
            if CATALOGUE[error.code].waiting_helps or error.code in _OF_THE_SIGNER:
                raise LedgerError(error.code, error.detail) from error
            if (error.receipt.failed_operation or 0) < len(readings):
                raise
            if error.code in (Code.PROPERTY_NOT_FOUND, Code.VERSION_MISMATCH):
                raise Outdated("another connector records the same partition") from error
            if readings and error.code in (Code.RULE_TOO_COSTLY, Code.TOO_MUCH_REPLACED):
                raise
            step = f"Let the connector write reported/{PATH} of {self._twin.id}."
            raise _unusable(error.summary, step) from error
        self.of |= moves
        self.tokens |= tokens
        self._roster = roster
        await writer.warn_after(receipt)


def _new_token() -> str:
    return f"{PATH}/t{secrets.token_hex(8)}"


def _unusable(detail: str, next_step: str) -> LedgerError:
    return LedgerError(Code.POSITION_UNUSABLE, detail, next_step=next_step)
