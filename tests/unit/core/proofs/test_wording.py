"""The plain sentences say what a proof shows, no more, and no value can forge one."""

import json
import re
from collections.abc import Sequence
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from tests.support.consortium.governed import join_with
from tests.support.execution.chain import UTILITY, member, signer
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import create, delete, increment, relate, set_, update
from tests.support.proofs.cases import DAY, PUMP, cases, claim_of, spoilt, world
from tests.support.proofs.histories import head_proof
from tests.support.proofs.world import World
from tests.support.twins import content
from tests.support.twins.every_operation import EVERY_KIND
from twinledger.client import Twin, operations
from twinledger.core.consortium.governance.changes import AdmitMember
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import find_proposal
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.untrusted import legible_quote
from twinledger.core.ledger.values import to_wire
from twinledger.core.proofs.building.histories import history_claim
from twinledger.core.proofs.building.reads import block_claim
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.verify import trusted_head, verify
from twinledger.core.proofs.wording.catalogue import SOURCES, complete, describe, say
from twinledger.core.proofs.wording.phrases import moment, value
from twinledger.core.twins.reading import relationships
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.telemetry_pb2 import Batch, Record

NOW = f"{DAY} at 00:00:00 UTC"
SIGNED = "4 of the 4 companies signed this ledger state."
CASES = {case.name: case for case in cases()}


def proven_case(name: str) -> Proven:
    case = CASES[f"{name} from genesis"]
    return verify(case.raw, case.chain_id)


def proven(ledger: World, claim: Claim) -> Proven:
    return verify(ledger.builder().bundle(claim), ledger.genesis.chain_id)


def submitted(ledger: World, *changes: Operation, by: Sequence[Signer] = (UTILITY,)) -> Proven:
    ledger.append(ledger.sign(*changes, by=by))
    return proven(ledger, claim_of(ledger.builder(), ledger.size - 1, 0))


@pytest.mark.parametrize(
    ("name", "sentence"),
    [
        ("head", 'the ledger "four" was shared by the companies maker, plant, regulator and'),
        ("twin", "pump-7 belonged to utility, and the ledger held exactly 2 properties and 1 rel"),
        ("property", f"On {NOW} (block 12) the ledger held 13.0 as pump-7's flow."),
        ("relationship", "the ledger held a link (feeds) from pump-7 to tank-1."),
        ("no property", "held nothing as the desired value of pump-7's flow (longer names,"),
        ("absent once", "(block 8) the ledger had no twin named pump-8."),
        ("history", "recorded exactly 4 changes to the twin pump-7. All are in this file."),
        ("silence", f"(block 5), up to and including {NOW} (block 9), the ledger recorded no cha"),
        ("transaction", f"On {DAY} utility/admin made 3 changes in one transaction; all took eff"),
        ("block", "(block 1) the ledger recorded a block of exactly 3 entries."),
        ("state", "the ledger's internal records under 3 names"),
        ("parts", "This file shows parts of 2 twins"),
        ("transactions of a twin", "3 transactions that this file shows, and perhaps others."),
        ("transactions, none", "This file does not show its content."),
    ],
)
def test_every_kind_of_proof_begins_with_a_plain_sentence(name: str, sentence: str):
    main, signed, *_ = proven_case(name).summary
    assert sentence in main
    assert signed == SIGNED


def test_a_rejected_transaction_does_not_read_as_done():
    result = submitted(World(), create("new"), update("gone", increment("n", 1), delete("x")))
    assert result.summary == (
        f"On {DAY} the ledger REJECTED a request by utility/admin. It changed nothing.",
        SIGNED,
        "Rejected, not done: the request to create the twin new.",
        "Rejected, not done: the request to add 1 to gone's n and delete gone's x.",
    )


def test_all_authors_and_conditions_are_named_and_an_increment_shows_no_total():
    ledger = World()
    ledger.append(ledger.sign(create("t", set_("n", 40))))
    change = operations.update_twin(
        "t", [operations.increment_property("n", 2)], expected_version=1, observed_at=0
    )
    result = submitted(ledger, change, by=[UTILITY, signer("maker/admin")])
    assert result.summary[0] == (
        f"On {DAY} utility/admin and maker/admin added 2 to t's n, on condition that t was at"
        " version 1, stating that this was observed on 1 January 1970 at 00:00:00 UTC."
    )
    assert any(each.startswith("The total after an addition") for each in result.not_proven)


def test_a_proposal_reads_as_passed_only_with_the_deciding_vote():
    ledger = World()
    ground = agreed_terms_hash(ledger.consortium, load_protocol(ledger.state))
    proposing = operations.propose(ground, AdmitMember(join_with(member("bank", 9900))))
    assert submitted(ledger, proposing).summary[0] == (
        f"On {DAY} utility/admin proposed that the company bank be admitted."
        " That opened the vote on proposal 1, and did not yet decide it."
    )
    proposal = find_proposal(ledger.state, 1)
    assert proposal is not None
    vote = operations.vote(1, proposal.plan, approve=True)
    votes = [submitted(ledger, vote, by=[signer(f"{n}/admin")]) for n in ("maker", "plant")]
    assert [each.summary[0].partition("vote for proposal 1. ")[2] for each in votes] == [
        "That did not yet decide proposal 1.",
        "With that, proposal 1 passed.",
    ]


def test_an_entry_with_a_forged_signature_is_put_in_nobodys_mouth():
    ledger = World()
    ledger.append(spoilt(ledger.sign(create("forged")))[0])
    text = " ".join(proven(ledger, block_claim(ledger.builder(), 1)).summary)
    assert "neither its author nor its content is proven" in text
    assert not re.search("utility|forged", text)


def test_a_history_from_which_a_change_was_taken_says_so_in_its_first_sentence():
    claim = history_claim(world().builder(), PUMP, None, readable=lambda *_: True)
    summary = proven(world(), replace(claim, transactions=claim.transactions[:-1])).summary
    assert summary[0].endswith("This file leaves out the content of 1.")
    assert f"Change 3, on {NOW}: utility/admin set pump-7's flow to 13.0." in summary
    assert f"Change 4, on {NOW}: its author and its content are not in this file." in summary


def test_a_proof_from_after_a_recovery_says_that_entries_may_be_lost():
    assert "block 6 until then may be lost" in proven_case("twin after a recovery").summary[2]


def test_the_signers_are_counted_among_those_who_could_sign_that_head():
    ledger = World()
    ledger.admit("bank")
    builder = ledger.builder(without=["maker"])
    raw = builder.bundle(builder.head_claim(), ledger.size)
    again = verify(raw, trusted=trusted_head(head_proof(ledger)))
    assert (again.summary[1], again.quorum) == ("3 of the 4 companies signed this ledger state.", 3)
    assert "bank" not in dict(again.signatures)


def test_a_company_whose_key_is_disqualified_still_counts():
    ledger = World()
    ledger.disqualify("maker", "maker-1")
    ledger.append()
    result = proven(ledger, ledger.builder().head_claim())
    assert result.summary[1] == "3 of the 4 companies signed this ledger state."
    assert "if 2 or more of the companies signed falsely" in result.not_proven[-1]


@pytest.mark.parametrize("operation", EVERY_KIND, ids=lambda each: each.WhichOneof("kind"))
def test_every_operation_has_words_for_done_and_for_requested(operation: Operation):
    done, requested = describe(operation, done=True), describe(operation, done=False)
    assert "cannot read" not in done
    assert done != requested or done.startswith(("cast", "set "))  # the same in both tenses


def test_a_kind_of_operation_without_words_stops_the_import(monkeypatch):
    monkeypatch.delitem(SOURCES, "operation[vote]")
    with refused(Code.INTERNAL, "has no words for vote"):
        complete("operation", Operation.DESCRIPTOR.oneofs_by_name["kind"].fields)


def test_an_operation_of_a_newer_version_is_not_guessed_at():
    unknown_field = b"\xf8\x07\x01"
    newer = update("t", set_("n", 1))
    newer.update_twin.changes[0].MergeFromString(unknown_field)
    for operation in (newer, Operation.FromString(unknown_field)):
        words = describe(operation, done=True)
        assert words == "made a change that this version of twinledger cannot read"


def test_a_reported_path_cannot_pass_for_a_desired_one():
    reported = update("t", set_("desired/flow", 1))
    desired = operations.update_twin("t", desired={"flow": 1})
    assert describe(reported, done=True) == "set t's desired/flow to 1"
    assert describe(desired, done=True) == "set the desired value of t's flow to 1"


@given(st.text(min_size=1))
@example('1". On 1 May 2027 regulator/admin approved "x')
@example("1'' and \u201d \uff02 \u02ba ``")
@example("\n\r\x1b[2J\x9b\x7f\u2028\u202e\u2066\u200b\u3164\u05d0\u0301\U000e0041" + " " * 60)
def test_no_text_leaves_its_quotes(text: str):
    hostile = update(text + " ", set_(text + " ", text), set_("m", {text[:30]: [text]}))
    hostile.update_twin.changes.append(set_("l", {text[:30]: text}))
    words = describe(hostile, done=True)
    assert re.sub(
        r'a text of \d+ characters that begins "', '"', re.sub('"[^"]*"', '"', words)
    ) == ('set "\'s " to ", set "\'s m to a table of 1 entry and set "\'s l to {": "}')
    assert words.isprintable()
    assert not re.search("  |''|[`\u201d\uff02\u02ba\u3164\u05d0\u0301]", words)
    assert (
        legible_quote(text).encode("latin-1", "backslashreplace").decode("unicode_escape")[1:-1]
        == text
    )


def test_values_keep_their_type_and_ordinary_letters_stay_readable():
    values: list[CanonicalValue] = [13, 13.0, "13", True, None, "M\u00fcller 20 \u00b0C", [1, "a"]]
    assert [value(each) for each in values] == [json.dumps(v, ensure_ascii=False) for v in values]
    assert value("x" * 500) == f'a text of 500 characters that begins "{"x" * 80}"'


@pytest.mark.parametrize("time_us", [INT_MIN, INT_MAX, (1 << 63) * 1_000_000])
def test_a_time_beyond_the_calendar_is_not_made_a_date(time_us: int):
    assert "outside the calendar" in moment(time_us) == value(Timestamp(time_us))


def test_a_proven_twin_has_the_json_of_a_twin_that_was_read():
    ledger = World()
    creation = operations.create_twin("t", set={"a/b": b"\x00"}, desired={"n": 1.0})
    ledger.append(ledger.sign(create("u"), creation, relate("t", "r", "u")))
    facts = proven(ledger, ledger.builder().twin_claim(TwinId("t"))).claim.facts["twin"]
    properties = content.properties(ledger.state, TwinId("t"))
    (link,) = relationships(ledger.state, TwinId("t"))
    history_head = bytes.fromhex(facts["history_head"])
    read = Twin("t", "", "utility", 2, history_head, False, None, 1, properties, (link,))
    assert facts | {"opened": []} == to_json(read)  # private values are proven one by one


def test_a_rule_is_not_said_to_keep_out_those_whom_no_rule_binds():
    (rule, *_) = (each for each in EVERY_KIND if each.HasField("put_access_rule"))
    assert "the rights of admins and auditors may override it" in describe(rule, done=True)
    plain = describe(rule, done=True, plain=True)
    assert "may override it, such as those of admins and auditors" in plain
    assert "rule" not in plain


def test_an_absent_path_is_not_said_to_be_missing_from_a_table_above_it():
    assert "stored under a shorter name" in say("absent[else]", "pump-7", "reported", "limits/low")
    assert "shorter name" not in say("absent[else]", "pump-7", "reported", "limits")


@pytest.mark.parametrize(
    ("batches", "words"),
    [
        ([Batch(times_us=[0], doubles=[3.6])], "1 sample of t's s with the value 3.6 (dated"),
        ([Batch(times_us=[0], ints=[0])], "1 sample of t's s with the value 0 (dated"),
        ([Batch(times_us=[0], values=[to_wire("on")])], 'with the value "on" (dated'),
        ([Batch(times_us=[0], ints=[1])] * 2, "2 samples of t's s (dated"),
        ([Batch(times_us=[0], ints=[1], doubles=[2.0])], "1 sample of t's s (dated"),
        ([Batch(times_us=[0])], "1 sample of t's s (dated"),
    ],
)
def test_a_single_sample_is_named_with_its_value_if_it_has_exactly_one(
    batches: list[Batch], words: str
) -> None:
    operation = Operation(record=Record(twin_id="t", batches=batches))
    for batch in operation.record.batches:
        batch.series = "s"
    assert words in describe(operation, done=True)


def test_a_vote_that_is_asked_for_says_whose_it_would_be():
    words = describe(operations.vote(7, bytes(32), approve=True), done=False)
    assert words.endswith("as the vote of the first signer who may vote, and of their company")
