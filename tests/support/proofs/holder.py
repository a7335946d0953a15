"""A chain in memory with the files of its private series, as a holder's node has them."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from random import Random
from unittest.mock import patch

from tests.support.execution.chain import MAKER, START_US, UTILITY
from tests.support.execution.protocol_3 import THEM, US, after, next_seal, slots
from tests.support.proofs import corruptions
from tests.support.proofs.corruptions import taken, written
from tests.support.proofs.files import Ledger, ProofFile
from twinledger.client import operations as op
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.building.permitted_claims import PermittedClaims
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.visibility import ProofVisibility
from twinledger.core.segments.files import SEAL, SEGMENT, SegmentFile, pack
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf, Omission
from twinledger.core.segments.merging import as_sealed, merge_hours, seal_leaves
from twinledger.core.twins.operations.segments import committed_segments
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.collections import first_kept_day
from twinledger.core.twins.visibility import Visibility
from twinledger.v1 import ledger_service_pb2 as pb

DAY = START_US // DAY_US - 10
"""Hours and days are counted from this day."""


def at(hour: float) -> int:
    return DAY * DAY_US + round(hour * HOUR_US)


def tampered(file: ProofFile) -> Iterator[ProofFile]:
    """Yields the file with each part of its claim left out, doubled or changed in turn."""
    content = taken(file.raw)
    for box, key, name in [*corruptions.slots(content["claim"])]:
        match own := box[key]:
            case list():
                others = [own[:i] + own[i + 1 :] for i in range(len(own))] + [own + own[-1:]]
            case bytes() if own:
                others = [own[:-1] + bytes([own[-1] ^ 1]), bytes([own[0] ^ 1]) + own[1:]]
            case int():
                others = [own + 1, own - 1]
            case _:
                others = [f"{own}x"] if isinstance(own, str) else []
        for box[key] in others:
            if (raw := written(content)) != file.raw:
                yield replace(file, name=f"{name} {key} of {file.name}", raw=raw)
        box[key] = own


class Holder(Ledger):
    """It has the twin `pump`, and is its own `SeriesSource`."""

    def __init__(self, genesis: Genesis | None = None) -> None:
        super().__init__(genesis)
        if genesis:
            self.do(op.create_twin("pump", model="Pump"))
        else:
            after(chain=self)
        self.files, self.segments, self._chance = {}, defaultdict(list), Random(76)
        self.clock_lead_us = 0

    def do(self, *operations, by=UTILITY) -> None:
        assert self.outcome(*operations, by=[by]) == "COMMITTED"

    def bind(self, *series: str, **options) -> None:
        self.do(op.bind_series("pump", series, [US, THEM], **options))

    def slot(self, series: str = "flow", binding: int = -1) -> int:
        return [*slots(self, series=series)][binding]

    def leaf(self, hour: int, *values, series: str = "flow") -> Leaf:
        """Samples of the first seconds of an hour."""
        times_us = [at(hour) + second * 10**6 for second in range(len(values))]
        return Leaf(self.slot(series) | hour % 24, times_us, [*values])

    def send(self, day: int, *leaves: Leaf, by=UTILITY) -> bytes:
        """Commits a segment, and returns its root."""
        packed = self._store(sorted(leaves, key=lambda each: each.key), SEGMENT)
        fields = {**packed._asdict(), "as_of": self.size - 1, "corrects": bool(leaves[0].notes)}
        name = find_binding(self.state, leaves[0].key)[2].collection, DAY + day
        self.do(op.commit_segment(*name, **fields), by=by)
        block = self.size - 1, self.now_us, self.newest.transactions, self.newest.receipts
        [(_, _, entry)] = committed_segments(*block)
        self.segments[name].append(replace(entry, number=len(self.segments[name]) + 1))
        return packed.root

    def correct(self, hour: int, second: int, old, *new) -> None:
        note = [at(hour) + second * 10**6, old, [*new], "a slip"]
        self.send(hour // 24, Leaf(self.slot() | hour % 24, notes=[note]))

    def make_seal(self, day: int, forge=list, confirms: bool | None = None, **fields) -> None:
        """Seals a day of `flow` with what `forge` makes of the true leaves; `maker` may answer."""
        name, hours, omissions = (slots(self)[self.slot()].collection, DAY + day), [], []
        for entry in self.segments[name]:
            if entry.root not in self.files:
                omissions.append(Omission.of_node(entry, Code.CONTENT_UNAVAILABLE, entry.root))
                continue
            for good, bad in Judge(name[0]).file(
                self.state, name[1], entry, self.files[entry.root]
            ):
                hours += [as_sealed(each, entry) for each in good]
                omissions += bad
        leaves = seal_leaves(merge_hours(sorted(hours, key=lambda each: each.key)), omissions)
        root = self._store(forge([*leaves]), SEAL).root
        self.do(sealing := next_seal(self, *name, root=root, **fields))
        if confirms is not None:
            number = sealing.seal_day.number
            self.do(op.answer_seal(*name, number=number, root=root, confirms=confirms), by=MAKER)

    def _store(self, leaves, limits):
        with patch("secrets.token_bytes", self._chance.randbytes):
            packed, raw = pack(leaves, limits)
        self.files[packed.root] = SegmentFile.of(raw, packed.root, limits)
        return packed._replace(file=bytes(32))  # it depends on the version of zlib

    def permitted(self, identity: str = UTILITY.identity) -> PermittedClaims:
        visibility = Visibility(self.state, find_identity(self.state, identity), self.now_us)
        return PermittedClaims(self.builder(), ProofVisibility(visibility, None), self)

    def claim(self, detail="samples", hours=(0, 48), identity=UTILITY.identity, **fields):
        usual = {
            "twin_id": "pump",
            "series": "flow",
            "from_us": at(hours[0]),
            "to_us": at(hours[1]),
        }
        return self.permitted(identity).series(pb.SeriesClaim(detail=detail, **usual | fields))

    def false_seal(self, day: int, identity=UTILITY.identity):
        request = pb.FalseSealClaim(twin_id="pump", series="flow", day=DAY + day)
        return self.permitted(identity).false_seal(request)

    def proven(self, claim):
        return verify(self.file("", claim).raw, self.genesis.chain_id)

    def reads(self, _slot):
        return True

    def first_kept_day(self, keep_days):
        return first_kept_day(keep_days, self.now_us + self.clock_lead_us)

    def entries(self, collection, day, after):
        return self.segments[collection, day][after:]

    def seal(self, _collection, _day, record):
        return record.seals[-1] if record.seals else None

    def open(self, _collection, _day, of):
        return self.files.get(of.root)

    def is_original(self, _collection, _day, entry):
        return entry.root in self.files
