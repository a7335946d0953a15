"""Makes docs/formats/bundles-3.json: `python -m tests.unit.core.proofs.bundles_3 > FILE`."""

import json
import sys
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import replace
from functools import cache

from tests.support.execution.chain import MAKER
from tests.support.execution.legs import FOLLOWING, hand
from tests.support.execution.protocol_3 import THEM, US
from tests.support.ledger.wire import put_rule
from tests.support.proofs.files import ProofFile
from tests.support.proofs.holder import DAY, Holder, at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.claims import BlockState, CaseClaim, RefusedLeaf
from twinledger.core.proofs.verify import verify
from twinledger.core.segments import tree
from twinledger.core.segments.leaves import Leaf
from twinledger.core.segments.merging import seal_leaves
from twinledger.core.twins.access_rules import Permission

SECRET = 4711.25


def two_days() -> Holder:
    """Day 0 is sealed and confirmed. Day 1 is sealed with a correction, and has later segments."""
    it = Holder()
    it.do(op.record("pump", {"flow": [(at(-1), 100.0)]}))
    it.bind("aside", "flow", "secret")
    others = [it.leaf(hour, SECRET, series=name) for name in ("aside", "secret") for hour in (1, 2)]
    it.send(0, it.leaf(1, 1.5, 2.5, 3.5), it.leaf(2, 4, "off", {"a": [None]}), *others)
    it.make_seal(0, confirms=True)
    it.send(1, it.leaf(24, 0.1, 0.2, 99.0), it.leaf(25, 7.0, 8.0), it.leaf(26, 5.0, 5.25, 6.0))
    it.correct(24, 2, 99, 0.3)
    it.make_seal(1)
    it.correct(25, 0, 7.0)
    it.correct(27, 0, 9.0, 10.0)  # its sample comes later
    it.send(1, it.leaf(26, SECRET, series="secret"))
    it.send(1, it.leaf(26, -1.0), it.leaf(27, 9.0), it.leaf(27, SECRET, series="secret"))
    return it


def inflated(leaves: list[Leaf]) -> list[Leaf]:
    return [*seal_leaves([replace(leaves[0], values=[50.0]), *leaves[1:-1]], [])]


def _sound(it: Holder) -> Iterator[tuple[str, object]]:
    yield from ((each, it.claim(each)) for each in ("samples", "hours", "totals"))
    yield "a sealed day", it.claim("totals", (0, 24))
    yield "with public totals", it.claim("totals", (-24, 24))
    yield "with public samples", it.claim("samples", (-1, 2))
    claim = it.claim("hours")
    state = BlockState(claim.state.block, (claim.state.twin,), ())
    yield "a case", CaseClaim("pump", (state,), (), (claim,))
    yield "the whole twin", it.builder().twin_claim("pump")


def _lacking(it: Holder) -> Iterator[tuple[str, object]]:
    del it.files[it.send(2, it.leaf(48, 1.0), it.leaf(48, SECRET, series="secret"))]
    it.send(2, it.leaf(49, 1e300), it.leaf(50, 2.0), it.leaf(51, {"": 1}), it.leaf(76, 3.0))
    for name in ("aside", "secret"):
        it.do(put_rule("pump", THEM, Permission.WRITE, path=f"telemetry/{name}"))
    it.send(2, *[it.leaf(54, 6.0, series=name) for name in ("aside", "flow", "secret")], by=MAKER)
    yield "missing and refused", it.claim("totals", (48, 72))
    claim = it.claim("totals", (54, 55))
    [day] = claim.days
    unrefused = replace(day, segments=tuple(replace(each, refused=()) for each in day.segments))
    yield "counted without a right", replace(claim, days=(unrefused,))
    it.make_seal(2)
    yield "omitted by a seal", it.claim("totals", (48, 72))


def _false(it: Holder) -> Iterator[tuple[str, object]]:
    for day in (3, 4, 5, 5):
        it.send(day, it.leaf(24 * day, 5.0))
    it.make_seal(3, inflated, confirms=False)
    yield "a false hour", it.false_seal(3)
    it.make_seal(3, inflated)
    yield "disputed, and sealed again", it.claim("totals", (72, 96))
    it.make_seal(4, lambda leaves: [leaves[0], inflated(leaves)[1]])
    yield "a false day", it.false_seal(4)
    it.make_seal(5, segments=1, digest=bytes(32))
    yield "a false digest", it.false_seal(5)
    yield "around a false digest", it.claim("totals", (120, 144))


def _changed(it: Holder) -> Iterator[tuple[str, object]]:
    it.do(op.unshare_series("pump", ["flow"], [THEM]))
    it.correct(1, 0, 1.5, 0.5)
    it.send(0, it.leaf(2, 10.0))
    yield "corrected after unsharing", it.claim("totals", (0, 24))
    yield "withheld", it.claim("totals", (0, 24), without_bindings=[1])
    it.do(op.erase_series("pump", ["flow"]))
    it.do(op.bind_series("pump", ["flow"], [US], keep_days=10, reopens=True))
    for day in (0, 1, 2):
        it.send(day, it.leaf(24 * day, 1.0))
    it.append(time_us=(DAY + 11) * DAY_US)
    it.clock_lead_us = DAY_US
    yield "erased and expired", it.claim("samples", (0, 72))


def _handed_over(it: Holder) -> Iterator[tuple[str, object]]:
    """The hand-over states hour 100, but the giver's binding has taken a sample of hour 103."""
    it.clock_lead_us = 0
    it.do(op.bind_series("pump", ["cold"], FOLLOWING))
    late = it.leaf(103, 9.5, series="cold")
    it.send(4, it.leaf(99, 4.0, series="cold"), late)
    hand(it, "maker", at(100))
    it.send(4, it.leaf(101, 5.0, series="cold"))
    it.send(4, Leaf(late.key, notes=[[at(103), 9.5, [9.0], "a slip"]]))
    yield "two legs", it.claim("samples", (101, 104), series="cold")
    yield "one leg", it.claim("samples", (101, 104), MAKER.identity, series="cold")


@cache
def valid() -> dict[str, ProofFile]:
    it = two_days()
    stages = (_sound, _lacking, _false, _changed, _handed_over)
    return {name: it.file(name, claim) for stage in stages for name, claim in stage(it)}


def _forged(it: Holder) -> Iterator[tuple[str, object]]:
    claim = it.claim("hours", (24, 48))
    [day] = claim.days

    def with_day(**fields):
        return replace(claim, days=(replace(day, **fields),))

    *earlier, last = day.segments
    seal, entry = [*it.files.values()][4], [*it.segments.values()][1][-1]
    keys = range(it.slot(), it.slot() + 24)
    yield "a day left out", replace(claim, days=())
    yield "a segment left out", with_day(segments=tuple(earlier))
    yield "a link left out", with_day(segments=tuple(earlier), links=day.links[:-84])
    for name, hour in (("a sealed correction", 1), ("the sample of a later correction", 0)):
        items = seal.excerpt(keys, lambda leaf, hour=hour: leaf.key % 32 == hour)
        yield f"{name} hidden", with_day(excerpt=tuple(items))
    for name, fields in {
        "an unsealed summary": {"excerpt": (*it.files[entry.root].excerpt(keys, lambda _: False),)},
        "an invented refusal": {"refused": (RefusedLeaf(it.slot() + 2, "BAD_SEGMENT"),)},
        "another root": {"excerpt": (tree.CUT + bytes(48),)},
    }.items():
        yield name, with_day(segments=(*earlier, replace(last, **fields)))
    yield "a day's figures for an hour", replace(it.claim("totals", (0, 24)), to_us=at(2))
    yield "totals as samples", replace(claim, detail="samples")
    it.send(3, it.leaf(72, 5.0), it.leaf(73, 6.0))
    it.make_seal(3, inflated)
    false, key = it.false_seal(3), it.slot() + 1
    sent, sealed = (tuple(each.excerpt([key], bool)) for each in [*it.files.values()][-2:])
    cut = (tree.CUT + [*it.files][-2],)
    for name, items in (("a true hour", sent), ("an hour that is cut off", cut)):
        segment = replace(false.proof.segments[0], excerpt=items)
        proof = replace(false.proof, excerpt=sealed, segments=(segment,))
        yield f"{name} called false", replace(false, key=key, proof=proof)


@cache
def refused() -> list[ProofFile]:
    it = two_days()
    return [it.file(name, claim) for name, claim in _forged(it)]


def text() -> str:
    def entry(file: ProofFile, **result) -> dict[str, object]:
        return {"name": file.name, **result, "file": b64encode(file.raw).decode()}

    results = [(each, verify(each.raw, each.chain_id)) for each in valid().values()]
    content = {
        "chain_id": refused()[0].chain_id.hex(),
        "bundles": [entry(f, complete=it.is_complete, summary=it.summary) for f, it in results],
        "refused": [entry(each, error="PROOF_STATE") for each in refused()],
    }
    return json.dumps(content, indent=1) + "\n"


if __name__ == "__main__":
    sys.stdout.write(text())
