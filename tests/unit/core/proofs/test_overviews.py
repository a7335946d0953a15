"""The overview stays within half a page, and no warning falls off its end."""

from dataclasses import replace

import pytest

from tests.support.ledger.wire import create, set_, update
from tests.support.proofs.cases import cases, claim_of, recovered_world
from tests.support.proofs.files import Ledger, ProofFile, files_of
from tests.support.proofs.machine import machine_files
from tests.support.proofs.stories import story
from tests.unit.core.proofs.bundles_3 import valid
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.proofs import approvals, traces
from twinledger.core.proofs.building.reads import block_claim
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.proofs.wording.overviews import _WARNINGS, _warnings
from twinledger.core.proofs.wording.shapes import file_remarks


def proven(file: ProofFile) -> Proven:
    if file.raw.startswith(traces.FIRST_LINE):
        return traces.verify_trace(file.raw, file.chain_id)
    if file.raw.startswith(approvals.FIRST_LINE):
        return approvals.verify_approval(file.raw, file.chain_id)
    return verify(file.raw, file.chain_id)


def overview(name: str) -> tuple[str, ...]:
    return proven(machine_files()[name]).overview


def test_a_short_summary_is_its_own_overview():
    (case,) = [each for each in cases() if each.name == "history from genesis"]
    result = verify(case.raw, case.chain_id)
    assert result.overview == result.summary
    assert result.as_json()["overview"] == result.as_json()["summary"]


def test_the_overview_of_a_history_counts_its_changes_and_has_an_alarm_of_each_name():
    assert overview("passport")[2:] == (
        (
            "They date from 23 November 2026 to 4 December 2026: 41 updates of values, 19 new"
            " links, 9 alarms, 2 recordings of samples and 5 other changes."
        ),
        (
            "After these changes the twin was retired and belonged to maker. Its transfers, newest"
            " first: to maker on 3 December 2026."
        ),
        "It was replaced by spare, whose history is not in this file.",
        (
            "This file shows 9 alarms (raised events) of 3 names, 1 of them closed, and 1 sample"
            " CORRECTED or withdrawn."
        ),
        (
            "2 alarms were NOT recorded in the order of the dates: hot was recorded LATER than"
            " change 21, which is dated 267 days and 22 hours after it."
        ),
        (
            "Newest of 7 such alarms since 30 November 2026: on 30 November 2026 at 00:00:00 UTC"
            " utility/admin raised the event noise on pack-7."
        ),
        (
            "Alarm: on 29 November 2026 at 00:00:00 UTC the rule utility/rule@1 raised the event"
            " hot on pack-7, stating that this was observed on 3 March 2026 at 02:00:00 UTC."
        ),
        (
            "Alarm: on 28 November 2026 at 00:00:00 UTC utility/admin raised the event smoke on"
            " pack-7, stating that this was observed on 1 March 2026 at 00:00:00 UTC."
        ),
        (
            "The values written last: the latest public sample of wear = 1.0, the latest public"
            " sample of heat = 70.0, the latest public sample of load = 5.0, a = 39 and 6 more."
        ),
        "This is an overview. The statement in full has 109 sentences.",
    )


def test_the_overview_of_a_history_names_its_authors_if_there_is_room():
    assert "Who made them: utility/admin (40)." in overview("pruned passport")


def test_a_history_that_leaves_its_alarms_out_does_not_pass_for_one_without_any():
    assert overview("pruned passport")[2] == (
        "The 36 changes LEFT OUT may hold alarms, corrections or transfers that are not counted"
        " here."
    )


def test_warnings_at_the_end_of_a_long_statement_are_shown_or_counted():
    *sentences, closing = overview("block")
    rejections = [each for each in sentences if "REJECTED" in each]
    assert [each[:8] for each in rejections] == ["[...] On"] * 4
    assert closing.endswith("WARNINGS that are not shown here: a REJECTED request (26).")
    assert "created the twin new-0" in sentences[2]


def test_a_trace_counts_the_successors_that_it_has_no_room_to_name():
    *sentences, closing = overview("trace")
    named = sum(each.startswith("But ") for each in sentences)
    # The start's own retirement is stated once more.
    assert closing.endswith(f"a retired twin ({20 - named + 1}).")


def test_the_overview_of_a_product_with_its_parts_leads_with_the_product():
    named, retired, product, *parts, _ = overview("parts")[2:]
    assert named == "The twins are pack-7, cell-0, cell-1 and cell-2."
    assert retired == "RETIRED at that time: pack-7, cell-0, cell-1 and cell-2."
    assert product.startswith("The twin pack-7 belonged to maker and had ")
    assert [each.split()[2] for each in parts] == ["cell-0", "cell-1", "cell-2"]


def test_a_recovery_stays_in_the_overview_of_a_history():
    (case,) = [each for each in cases() if each.name == "twin after a recovery from genesis"]
    recovery = verify(case.raw, recovered_world().genesis.chain_id).recovery
    result = replace(proven(machine_files()["passport"]), recovery=recovery)
    assert result.overview[2].startswith("The companies once restarted this ledger")
    assert len(result.overview) == 12


def test_a_long_sentence_is_cut_between_words_and_never_inside_a_quote():
    ledger = Ledger()
    ledger.append(ledger.sign(create("a", *(set_(f"v{n}", "x " * 39) for n in range(30)))))
    main = proven(ledger.file("", claim_of(ledger.builder(), 1, 0))).overview[0]
    assert main.endswith("set a's v4 to [...]")
    assert main.count('"') == 8


def test_a_value_cannot_pass_for_a_warning():
    ledger = Ledger()
    forged = [update("a", set_("x", "the ledger REJECTED a request")) for _ in range(20)]
    ledger.append(ledger.sign(create("a"), *forged))
    closing = proven(ledger.file("", block_claim(ledger.builder(), 1))).overview[-1]
    assert closing == "This is an overview. The statement in full has 24 sentences."


@pytest.mark.full
def test_every_overview_fits_half_a_page_and_loses_no_warning():
    for file in (*files_of(story(2)), *machine_files().values()):
        result = proven(file)
        if result.kind != "case":
            assert len(result.overview) <= 12, file.name
            assert len("".join(result.overview)) <= 1_500, file.name
        for word in ("REJECTED", "FAILED", "DECLINED", "CORRECTED", "NOT"):
            if word in "".join(result.summary):
                assert word in "".join(result.overview), file.name


@pytest.mark.slow
def test_every_kind_of_warning_is_recognized_in_a_real_sentence():
    """The patterns read other modules' English, so a rewording would drop a warning silently."""
    files = (*files_of(story(2)), *machine_files().values(), *_rare_files(), *valid().values())
    results = [proven(file) for file in files]
    sentences = {each for result in results for each in result.summary}
    totals = next(it.claim for it in results if it.claim.facts.get("totals"))
    checked = {**totals.facts, "samples": {"name": "heat.csv", "outside": 3}}
    sentences.update(file_remarks(checked))
    sentences.add(say("execution", Event(EventKind.APPROVAL_DEFERRED, "1", 0), None))
    recognized = {kind for each in sentences for kind in _warnings(each)}
    assert [each for each in _WARNINGS if each not in recognized] == []


def _rare_files():
    (case,) = [each for each in cases() if each.name == "twin after a recovery from genesis"]
    yield ProofFile(case.name, case.raw, recovered_world().genesis.chain_id)
    ledger = Ledger()
    ledger.append(b"no transaction")
    yield ledger.file("", block_claim(ledger.builder(), 1))
