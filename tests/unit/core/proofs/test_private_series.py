"""Proofs of private series: what they show, what they hide, and that they omit nothing unsaid."""

import json
import struct
from collections import defaultdict
from dataclasses import replace
from random import Random

import pytest

from tests.support.cli.commands import invoke
from tests.support.execution.chain import MAKER
from tests.support.execution.protocol_2 import admitted
from tests.support.execution.protocol_3 import THEM, US
from tests.support.lengths import by_length, seeds
from tests.support.proofs.files import FORMATS, ProofFile
from tests.support.proofs.holder import Holder, at, tampered
from tests.support.proofs.verdicts import REFERENCE, reference_verdict, verdict
from tests.unit.core.proofs.bundles_3 import SECRET, refused, text, two_days, valid
from twinledger.client import operations as op
from twinledger.client import proofs
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.series.gaps import Gap, GapKind
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.visibility import BlockContent
from twinledger.core.proofs.wording.phrases import moment
from twinledger.core.queries.updates import updates_of
from twinledger.core.segments import tree
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.series.totals import CALENDAR_END_US

NOW = [1.5, 2.5, 3.5, 4, "off", {"a": [None]}, 0.1, 0.2, 0.3, 8.0, 5.0, 5.25, 6.0, -1.0, 9.0]


def proven(name: str):
    return verify(valid()[name].raw, valid()[name].chain_id)


def series(name: str):
    return proven(name).claim.series


def hours_of(gaps) -> list[tuple]:
    return [(it.kind, (it.from_us - at(0)) // HOUR_US, it.code, it.is_makers_word) for it in gaps]


def command(tmp_path, name: str, *options):
    (tmp_path / "proof").write_bytes((file := valid()[name]).raw)
    return invoke("verify", tmp_path / "proof", "--chain-id", file.chain_id.hex(), *options)


def assert_reference_agrees(file: ProofFile) -> None:
    assert reference_verdict(file.raw, file.chain_id, None) == "PROVEN", file.name
    if ours := verify(file.raw, file.chain_id).claim.series:
        theirs, it = REFERENCE.series_of(REFERENCE.read_bundle(file.raw)["claim"]), ours.totals
        assert theirs.figures == [it.count, it.numbers, it.min, it.max, it.sum, it.corrections]
        assert theirs.gaps == {each.kind for each in ours.gaps}, file.name
        assert sorted(theirs.unproven_rights) == [*ours.unproven_rights]
        assert sorted(theirs.authors) == [*ours.authors]
        assert theirs.words == {" and ".join(each.vouchers) for each in ours.seals}


def test_the_published_examples_are_up_to_date_and_both_verifiers_agree_on_them():
    assert (FORMATS / "bundles-3.json").read_text(encoding="ascii") == text()
    for file in valid().values():
        assert_reference_agrees(file)
    for file in refused():
        verdicts = {each(file.raw, file.chain_id, None) for each in (verdict, reference_verdict)}
        assert verdicts == {"PROOF_STATE"}, file.name


def test_a_sample_from_after_the_stated_time_of_a_hand_over_is_proven_or_a_gap():
    whole, part = series("two legs"), series("one leg")
    assert ([it.value for it in whole.samples], whole.gaps) == ([5.0, 9.0], ())
    assert [it.value for it in part.samples] == [5.0]
    assert [(it.kind, it.to_us) for it in part.gaps] == [(GapKind.PRIVATE, at(104))]


def test_samples_come_corrected_with_who_stands_for_them():
    it = series("samples")
    assert it.is_complete
    assert [each.value for each in it.samples] == NOW
    assert [(c.origin.authors, c.reason, c.changes[0].old) for c in it.corrections] == [
        (("utility/admin",), "a slip", old) for old in (99, 7.0)
    ]
    assert [each.vouchers for each in it.seals] == [("maker", "utility"), ("utility",)]
    assert it.authors == ("utility/admin",)
    assert it.totals == series("hours").totals == series("totals").totals


def test_totals_hold_samples_only_where_they_are_corrected_or_unsealed():
    assert (series("a sealed day").disclosed, series("totals").disclosed) == (0, 10)
    for value in (2.5, 5.25):
        holding = [
            it
            for it in ("samples", "hours", "totals")
            if struct.pack(">d", value) in valid()[it].raw
        ]
        assert holding == ["samples"]


def test_no_proof_has_another_series_or_hour():
    for name, file in valid().items():
        assert struct.pack(">d", SECRET) not in file.raw
        assert (b"secret" in file.raw) == (name == "the whole twin")
        assert (struct.pack(">d", 100.0) in file.raw) == name.startswith(("with public", "the "))
    assert b"off" not in valid()["with public samples"].raw


def test_public_samples_from_before_are_counted_and_named():
    totals, samples = series("with public totals"), series("with public samples")
    assert (totals.totals.count, totals.totals.max, totals.public, totals.gaps) == (7, 100, 1, ())
    assert hours_of(samples.gaps) == [("public", -1, "", False)]


def test_every_gap_is_named_with_whose_word_it_is():
    unsealed = series("missing and refused")
    assert hours_of(unsealed.gaps) == [
        ("missing", 48, "", True),
        ("refused", 49, "BAD_SEGMENT", False),
        ("refused", 51, "BAD_SEGMENT", False),
        ("refused", 54, "ACCESS_DENIED", True),
    ]
    assert (unsealed.totals.sum, unsealed.gaps[-1].author) == (2.0, "maker/admin")
    assert [*series("omitted by a seal").gaps] == [
        replace(each, is_makers_word=False) for each in unsealed.gaps
    ]
    assert hours_of(series("withheld").gaps) == [("private", 0, "", True)]
    assert hours_of(series("erased and expired").gaps) == [
        ("erased", 0, "", False),
        ("expired", 0, "", False),
        ("expired", 24, "", True),
    ]


def test_a_right_that_the_ledger_did_not_check_is_a_condition_of_the_verdict():
    it, author = proven(name := "counted without a right"), ["maker/admin"]
    assert it.as_json()["makers_word"] == {"rights": author, "model": author}
    for words in (it.overview[0], REFERENCE.about(valid()[name].raw)):
        assert "IF maker/admin had the right" in words
    for name in ("samples", "a case"):
        assert proven(name).as_json()["makers_word"] == {"rights": [], "model": ["utility/admin"]}
        assert "maker says that it fits the twin's model" in " ".join(proven(name).overview)
    assert proven("a sealed day").as_json()["makers_word"] == {"rights": [], "model": []}


def test_the_right_to_correct_is_a_condition_too():
    it, note = two_days(), [at(1), 1.5, [], "a slip"]
    it.send(0, *[Leaf(it.slot(name) | 1, notes=[note]) for name in ("aside", "flow", "secret")])
    claim = it.claim("totals", (0, 24))
    assert it.proven(claim).claim.series.unproven_rights == ("utility/admin",)
    assert "had the right" in it.proven(claim).not_proven[0], "the explorer's card has no other"
    assert_reference_agrees(it.file("", claim))


def test_a_gap_names_no_date_for_an_open_end():
    for period, words in {
        (0, CALENDAR_END_US): "of any date",
        (0, at(0)): f"dated before {moment(at(0))}",
        (at(0), CALENDAR_END_US - 24 * HOUR_US): f"dated from {moment(at(0))} on",
    }.items():
        assert str(Gap(GapKind.EXPIRED, *period)) == f"Any samples {words} have expired."


def test_a_member_that_lost_the_series_no_longer_vouches_and_a_successor_corrects():
    it = series("corrected after unsharing")
    assert (it.totals.min, it.totals.count, it.seals[0].vouchers) == (0.5, 7, ("utility",))


def test_a_disputed_proof_does_not_pass_for_a_complete_one(tmp_path, capsys):
    name = "disputed, and sealed again"
    done, answer = command(tmp_path, name), json.loads(command(tmp_path, name, "--json").stdout)
    assert (done.exit_code, done.stdout[:26]) == (3, "PROVEN IN PART\n  DISPUTED:")
    assert (answer["proven"], "totals" in answer["facts"]) == (False, False)
    assert REFERENCE.main([str(tmp_path / "proof"), answer["chain_id"]]) == 3
    assert "GAP: disputed" in capsys.readouterr().out


def test_a_false_seal_is_shown_and_a_true_one_cannot_be():
    for fault in ("hour", "day", "digest"):
        assert proven(f"a false {fault}").claim.facts["fault"] == fault
    assert series("around a false digest").totals.count == 2
    it = two_days()
    del it.files[it.send(1, it.leaf(30, 1.0))]
    it.send(1, it.leaf(31, 1e300))
    it.make_seal(1)
    with pytest.raises(LedgerError, match="no seal of that day is false"):
        it.false_seal(1)


def test_a_file_of_samples_is_checked_across_public_and_private_hours(tmp_path):
    rows = [(at(-1), 100), *[(at(1) + i * 10**6, it) for i, it in enumerate(NOW[:3])]]
    lines = ["time,value", *[f"{Timestamp(us).isoformat()},{value}" for us, value in rows]]
    for name, end, words in (
        ("with public samples", 5, "holds exactly the samples that this proof counts"),
        ("with public samples", 4, "1 sample is missing"),
        ("hours", 5, "NO_HOURLY_TOTALS"),
    ):
        (tmp_path / "s.csv").write_text("\n".join(lines[:end]) + "\n")
        done = command(tmp_path, name, "--samples", tmp_path / "s.csv")
        assert words in done.stdout + done.stderr


def test_only_a_reader_gets_a_proof_and_nobody_one_of_the_public_part():
    it = two_days()
    with pytest.raises(LedgerError, match="TWIN_NOT_FOUND"):
        it.claim(identity=admitted(it, "maker/guest", Role.DEVICE).identity)
    it.do(op.unshare_series("pump", ["flow"], [THEM]))
    totals = proofs.totals("pump", "flow", at(0), at(1)).to_message(0).state
    latest = proofs.twin_property("pump", "telemetry/flow").to_message(0).property
    for ask in (
        lambda: it.claim(identity=MAKER.identity),
        lambda: it.claim(identity=MAKER.identity, height=it.size - 2),
        lambda: it.false_seal(0, MAKER.identity),
        lambda: it.permitted().state(totals),
        lambda: it.permitted().property(latest),
    ):
        with pytest.raises(LedgerError, match="SERIES_IS_PRIVATE"):
            ask()
    totals.public_part = True
    claim, words = it.permitted().state(totals), "apart from any private samples"
    assert f"{words}, the ledger had recorded exactly 0 samples" in it.proven(claim).overview[0]
    assert words in REFERENCE.about(it.file("", claim).raw)
    claim = it.builder().property_claim("pump", b"telemetry/flow", None)
    assert "1 public sample of" in it.proven(claim).overview[0]


def test_whatever_is_tampered_with_is_refused_or_says_the_same_or_has_a_gap():
    for name in by_length(["totals"], [*valid()]):
        for file in tampered(valid()[name]):
            code = verdict(file.raw, file.chain_id, None)
            assert reference_verdict(file.raw, file.chain_id, None) == code, file.name
            if code == "PROVEN" and name != "a case":
                it = verify(file.raw, file.chain_id)
                assert not it.is_complete or it.summary == proven(name).summary, file.name


def test_every_leaf_that_is_cut_off_is_a_gap():
    it = two_days()
    claim = it.claim("samples", (24, 48))
    [day] = claim.days

    def cuts(holder):
        for position, item in enumerate(items := holder.excerpt):
            if item.startswith(tree.BODY):
                leaf, salt = tree.read_body(int.from_bytes(item[1:9]), item[9:])
                cut = tree.CUT + leaf.node(salt)
                yield replace(holder, excerpt=(*items[:position], cut, *items[position + 1 :]))

    days = [*cuts(day)] + [
        replace(day, segments=tuple(cut if each is one else each for each in day.segments))
        for one in day.segments
        for cut in cuts(one)
    ]
    assert len(days) == 7
    for each in days:
        assert not it.proven(replace(claim, days=(each,))).is_complete
        assert_reference_agrees(it.file("", replace(claim, days=(each,))))


@pytest.mark.parametrize("seed", seeds(1, 20))
def test_any_samples_corrections_and_seals_give_the_answers_of_a_plain_list(seed: int):
    chance, it, model = Random(seed), Holder(), defaultdict(list)
    it.bind("flow")
    for step in range(24):
        if step == 12:
            it.do(op.unshare_series("pump", ["flow"], [THEM]))
        hour, (old, new) = chance.choice([1, 2, 25]), chance.sample([1, 2.0, 3], 2)
        if chance.random() < 0.6:
            it.send(hour // 24, it.leaf(hour, old))
            model[hour].append(old)
        else:
            it.correct(hour, 0, old, *(replacement := chance.choice([[new], []])))
            if old in (own := model[hour]):
                own[own.index(old) : own.index(old) + 1] = replacement
        if chance.random() < 0.3:
            it.make_seal(hour // 24)
        expected = [value for each in sorted(model) for value in model[each]]
        result = it.proven(claim := it.claim(("totals", "hours", "samples")[step % 3])).claim.series
        assert (result.totals.count, result.totals.sum, result.gaps) == (
            len(expected),
            sum(expected),
            (),
        )
        assert claim.detail != "samples" or [each.value for each in result.samples] == expected
        assert_reference_agrees(it.file("", claim))


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_sealed_day_of_one_of_10_000_series_leaves_a_month_under_100_kb():
    it = Holder()
    it.bind("flow")
    it.send(0, *[it.leaf(hour, 1.0) for hour in range(24)])
    others = [Leaf(twin << 24 | part) for twin in range(2, 10_001) for part in range(25)]
    it.make_seal(0, lambda leaves: leaves + others, confirms=True)
    none, one = (len(it.file("", it.claim("totals", h)).raw) for h in ((24, 48), (0, 24)))
    longer_state_path = 20 * 32
    assert none + 31 * (one - none + longer_state_path) < 100_000


def test_a_commitment_is_proven_to_a_stranger_only_if_nothing_stands_beside_it():
    it = two_days()
    guest = admitted(it, "maker/guest", Role.DEVICE).identity
    name, [entry, *_] = next(iter(it.segments.items()))
    fields = {"root": entry.root, "file": bytes(32), "hours": entry.hours}
    for beside in (
        [],
        [op.update_twin("pump", set={"a": 1})],
        [op.set_private_model("Bed", [US])],
        [op.bind_series("pump", ["other"], [US])],
    ):
        it.do(op.commit_segment(*name, **fields, as_of=it.size - 1), *beside)
        parts = it.newest.transactions, it.newest.receipts
        block = BlockContent(*parts, updates_of(it.newest.header, *parts))
        visibility = replace(it.permitted(guest).visibility, block_at={0: block}.get)
        assert visibility.shows_transaction(0, 0) == (not beside), beside
