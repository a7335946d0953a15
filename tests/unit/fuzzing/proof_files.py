"""Attempts on the proofs of private series, custody and alarms, by senders, authors and quorums."""

import json
import tempfile
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from functools import cache
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import patch

from tests.support.execution.protocol_3 import THEM, US
from tests.support.mirror.trips import Trips
from tests.support.mirror.trips import at as on_trip
from tests.support.proofs.corruptions import slots, taken, written
from tests.support.proofs.files import FORMATS, ProofFile
from tests.support.proofs.holder import Holder, at
from tests.support.proofs.verdicts import reference_verdict
from tests.unit.fuzzing.reshaping import reshaped, reshaped_leaves
from tests.unit.fuzzing.segment_files import never_refused
from twinledger.client import operations as op
from twinledger.core.consortium.files.genesis import chain_id_of_anchor
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.checking import reads
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.proofs.series.result import ProvenSeries
from twinledger.core.proofs.verify import verify
from twinledger.core.segments import tree
from twinledger.core.segments.leaves import Leaf, leaf_node, read_body
from twinledger.core.twins.private.keys import HOURS, slot_of


def _published() -> Iterator[ProofFile]:
    published = json.loads((FORMATS / "bundles-3.json").read_bytes())
    for each in published["bundles"]:
        yield ProofFile(each["name"], b64decode(each["file"]), bytes.fromhex(published["chain_id"]))


def _of_trips() -> Iterator[ProofFile]:
    """Yields evidence with corrections, a limit, a take-over, a sale and the sender's word."""
    clauses = {
        "corrected": "telemetry.temperature > 8 for 30m",
        "limited": "telemetry.temperature > reported.limit for 30m",
        "stated": "abs(telemetry.temperature - 5.0) > 3.0 for 30m",
    }
    with tempfile.TemporaryDirectory() as folder, closing(Trips(Path(folder, "db"))) as trips:
        for box, clause in clauses.items():
            trips.log(trips.carried(box, clause, limit=8), ("09:40", "10:30"))
        trips.correct("corrected", {on_trip("10:05"): 6.0, on_trip("10:10"): None})
        trips.run(op.report_custody("limited", "swift", "no answer", lost=False))
        trips.hand_over("limited", "maker", on_trip("10:20"), signers=("utility", "maker"))
        trips.log(trips.box("sold"), ("09:40", "10:30"))
        trips.sell("sold", "utility", "polar", on_trip("10:00"))
        for box in trips.samples:
            yield trips.file(
                trips.evidence(box, by="polar/admin" if box == "sold" else "utility/admin")
            )
        yield trips.file(trips.case("limited", on_trip("09:00"), on_trip("12:00")))


def _of_the_pilot() -> Iterator[ProofFile]:
    """Yields the evidence for an alarm on a private series: the pilot's `box-2.proof`."""
    raw = Path(__file__).with_name("private_alarm.proof").read_bytes()
    yield ProofFile("private alarm", raw, chain_id_of_anchor(taken(raw)["anchor"]["genesis"]))


@cache
def originals() -> list[list[tuple[ProofFile, Any, Proven]]]:
    """Returns valid files with their contents and results. Each group is changed equally often."""
    groups = _published(), _of_trips(), _of_the_pilot()
    return [[(it, taken(it.raw), verify(it.raw, it.chain_id)) for it in files] for files in groups]


def worded(raw: bytes, chain_id: bytes | None) -> Proven:
    """Verifies a file. What is proven must have all its sentences, and a form in JSON."""
    proven = verify(raw, chain_id)
    with never_refused():
        json.dumps(proven.as_json(), allow_nan=False)
    return proven


def _hide_leaf(claim: Any, chance: Random) -> None:
    """Replaces a leaf of an excerpt by its summary or its node, which keeps the root."""
    items = [(box, key) for box, key, name in slots(claim) if name == "excerpt"]
    shown = [(box, key) for box, key in items if box[key][:1] in (tree.BODY, tree.SUMMARY)]
    if shown:
        box, position = chance.choice(shown)
        kind, key, rest = box[position][:1], box[position][1:9], box[position][9:]
        if kind == tree.BODY:
            leaf, salt = read_body(int.from_bytes(key), rest)
            rest = leaf.summary(salt)
        cut = tree.CUT + leaf_node(int.from_bytes(key), rest)
        box[position] = chance.choice([cut, tree.SUMMARY + key + rest])


def by_a_sender(chance: Random) -> None:
    """A changed file that is proven in full says nothing other than the original."""
    group = chance.choice(originals())
    file, content, original = chance.choice(group)
    claim, donors = taken(file.raw)["claim"], [it["claim"] for _, it, _ in group]
    if hides := chance.random() < 0.2:
        _hide_leaf(claim, chance)
    for _ in range(chance.choice([1, 1, 1, 2, 3]) - hides):
        claim = reshaped(claim, chance, donors)
    raw = written(content | {"claim": claim})
    proven = worded(raw, file.chain_id)
    if proven.kind == "series":
        assert reference_verdict(raw, file.chain_id, None) == "PROVEN"
    if all(claim != it for it in donors) and proven.kind == original.kind:
        _compare(proven, original)


def _compare(proven: Proven, original: Proven) -> None:
    facts, true = proven.claim.facts, original.claim.facts
    if proven.claim.series and original.claim.series:
        _compare_series(proven.claim.series, original.claim.series)
    elif proven.kind == "excursion" and proven.is_complete:
        if all(facts[it] == true[it] for it in ("excursion", "from_us", "to_us")):
            for name in ("readings", "figures", "before_corrections", "corrections"):
                assert facts[name] == true[name], name
        assert facts["rule_in_force"] <= true["rule_in_force"]
    elif proven.kind == "case":
        assert all(it in true.get("custody", ()) for it in facts.get("custody", ()))


def _compare_series(series: ProvenSeries, true: ProvenSeries) -> None:
    """A sender may choose another period or detail, and may leave out what it names as a gap."""
    if not series.is_complete or (series.header, series.record) != (true.header, true.record):
        return
    period = series.totals.from_us, series.totals.to_us
    if period == (true.totals.from_us, true.totals.to_us):
        # A refusal on the maker's word can be dropped, and the verdict then names that word.
        lacking = [it for it in true.gaps if not it.is_makers_word]
        # Totals include the public samples, which a proof of samples lacks.
        assert all(it.kind is GapKind.PUBLIC and series.detail != true.detail for it in lacking)
        assert true.gaps or _figures(series) == _figures(true)
    elif true.is_complete and series.detail == true.detail:
        start, end = max(period[0], true.totals.from_us), min(period[1], true.totals.to_us)
        ours, theirs = (
            [it for it in of.hours if start <= it.from_us < end] for of in (series, true)
        )
        assert ours == theirs


def _figures(series: ProvenSeries) -> tuple[object, ...]:
    it = series.totals
    return it.count, it.numbers, it.min, it.max, it.sum, it.corrections


def by_a_quorum(chance: Random) -> None:
    """A misshapen record is refused with a code, even if the witnesses have signed it."""
    file, _, _ = chance.choice(chance.choice(originals()))
    content = taken(file.raw)
    places = [
        (box, key) for box, key, name in slots(content["claim"]) if name in ("value", "record")
    ]
    places = [(box, key) for box, key in places if type(box[key]) is bytes]
    for _ in range(chance.choice([1, 1, 2])):
        box, key = chance.choice(places)
        if type(other := reshaped(box[key], chance)) is bytes:
            box[key] = other
    signed_anyway(content, file)


def signed_anyway(content: Any, file: ProofFile) -> None:
    """Verifies a file's changed content, as if the state had its records."""
    accept = dict.fromkeys(("verify_presence", "verify_absence", "verify_leaf"), lambda *_: None)
    with patch.multiple(reads, **accept):
        worded(written(content), file.chain_id)


def by_an_author(chance: Random) -> None:
    """No segment makes a series unprovable, and sealing it changes no figure."""
    it = Holder()
    it.do(op.bind_series("pump", ["aside", "flow", "secret"], [US, THEM]))
    others = [it.leaf(1, 7.0, series=name) for name in ("aside", "secret")]
    samples = [it.leaf(1, 1.5, 2.5, 3.5), it.leaf(2, 4, "off", {"a": [None]})]
    changes = [[at(1), 1.5, [0.5], "a slip"], [at(1) + 10**6, 2.5, [], "a slip"]]
    keys = {slot_of(each.key) | hour for each in (*samples, *others) for hour in range(HOURS)}
    it.send(0, *samples, *others)
    for leaves in (samples, [Leaf(it.slot() | 1, notes=changes)]):
        sent = reshaped_leaves(leaves, chance) if chance.random() < 0.7 else leaves
        if sent := [each for each in sent if each.key in keys]:  # the ledger refuses others
            it.send(0, *sent)
    detail = chance.choice(["samples", "hours", "totals"])
    with never_refused():
        unsealed = _series(it, detail)
    if chance.random() < 0.4:
        with never_refused():
            it.make_seal(0, confirms=True)
            assert _figures(_series(it, detail)) == _figures(unsealed)
        return
    it.make_seal(0, lambda leaves: reshaped_leaves(leaves, chance))
    _check_false_seal(it, detail, unsealed)


def _series(it: Holder, detail: str) -> ProvenSeries:
    file = it.file("", it.claim(detail, (0, 24)))
    series = worded(file.raw, file.chain_id).claim.series
    assert series
    assert reference_verdict(file.raw, file.chain_id, None) == "PROVEN"
    return series


def _check_false_seal(it: Holder, detail: str, true: ProvenSeries) -> None:
    """A seal that changes the figures, and admits to no gap, can be shown to be false."""
    try:
        file = it.file("", it.false_seal(0))
    except LedgerError as error:
        assert error.code is Code.BAD_REQUEST  # noqa: PT017
        sealed = _series(it, detail)
        assert not sealed.is_complete or _figures(sealed) == _figures(true)
    else:
        with never_refused():
            worded(file.raw, file.chain_id)
        _series(it, detail)


ATTEMPTS = {"sender": by_a_sender, "author": by_an_author, "quorum": by_a_quorum}
