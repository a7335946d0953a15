"""The TypeScript verifier gives the verdict, the error code and the text of `twinledger verify`."""

import struct
from collections import Counter
from dataclasses import replace
from itertools import islice

import pytest

from tests.support.clients.verifiers import Verifiers
from tests.support.execution.chain import signer
from tests.support.execution.hostile import voting
from tests.support.execution.transactions import proposing
from tests.support.lengths import by_length, only_full, seeds
from tests.support.proofs.alterations import altered, random_operations
from tests.support.proofs.cases import until_the_second_change, world
from tests.support.proofs.disputes import dispute_files
from tests.support.proofs.erasure_files import erasure_files
from tests.support.proofs.files import (
    Ledger,
    case_files,
    files_of,
    published_files,
    published_files_2,
    released_chains,
)
from tests.support.proofs.forgeries import forged
from tests.support.proofs.holder import Holder, tampered
from tests.support.proofs.machine import machine_files, unsound_cases
from tests.support.proofs.repairs import repair_files
from tests.support.proofs.stories import opened_files, random_floats, story, traffic
from tests.support.twins import build
from tests.support.twins.bad_operations import BAD
from tests.support.twins.every_operation import EVERY_KIND
from twinledger.cli.verify import _json_text
from twinledger.client.operations import register_model
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.ledger.json_form import operation_json
from twinledger.core.proofs.building.reads import block_claim
from twinledger.core.proofs.wording.catalogue import describe, variants
from twinledger.core.proofs.wording.phrases import rounded
from twinledger.v1.operation_pb2 import Operation

pytestmark = pytest.mark.slow


def test_the_published_proofs_read_alike(verifiers: Verifiers):
    assert verifiers.agreed(published_files()) == {"PROVEN": 35}
    for file, verdict in published_files_2():
        assert verifiers.agreed([file]) == {verdict: 1}, file.name


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_the_proofs_of_the_released_chains_read_alike(verifiers: Verifiers):
    verdicts = Counter[str]()
    for name, ledger in released_chains():
        files = files_of(ledger, each_transaction=False)
        verdicts += verifiers.agreed(replace(it, name=f"{name}: {it.name}") for it in files)
    print(dict(verdicts))  # for pytest -rP
    assert verdicts.keys() == {"PROVEN"}
    assert verdicts.total() > 500


def test_proofs_through_changes_of_witnesses_and_a_recovery_read_alike(verifiers: Verifiers):
    files = case_files()[:: by_length(5, 1)]
    assert verifiers.agreed(files) == {"PROVEN": len(files)}


@pytest.mark.parametrize("protocol", [*only_full([1]), 2])
def test_every_kind_of_file_with_awkward_values_reads_alike(verifiers: Verifiers, protocol: int):
    files = list(files_of(story(protocol)))
    assert verifiers.agreed(files) == {"PROVEN": len(files)}
    opened = verifiers.agreed(opened_files(story(protocol)))
    assert opened == {"PROVEN": 3, "FILE_DIFFERS": 1, "NO_FILE_PROVEN": 2}


def test_private_series_read_alike_also_when_they_are_tampered_with(verifiers: Verifiers):
    files, verdicts = zip(*published_files_2("bundles-3.json"), strict=True)
    assert verifiers.agreed(files) == Counter(verdicts)
    changed = (each for file in files[: verdicts.count("PROVEN")] for each in tampered(file))
    assert verifiers.agreed(islice(changed, 0, None, by_length(40, 1)))["PROOF_STATE"] > 20


def test_a_gap_with_an_open_end_reads_alike(verifiers: Verifiers):
    it = Holder()
    it.bind("flow")
    claim = it.claim("totals", (0, 24))
    private = tuple(each for each in claim.state.values if not each.key.startswith(b"totals/"))
    claim = replace(claim, state=replace(claim.state, values=private))
    ends = [{"from_us": 0}, {"to_us": 253_402_214_400_000_000}]
    files = [it.file("open", replace(claim, **each)) for each in (*ends, ends[0] | ends[1])]
    assert verifiers.agreed(files) == {"PROVEN": 3}


def test_erasure_files_read_alike_and_need_the_word_of_every_holder(
    verifiers: Verifiers, monkeypatch
):
    monkeypatch.delenv("TWINLEDGER_DEVNET", raising=False)  # the next step would name it
    for file, verdict in erasure_files():
        assert verifiers.agreed([file]) == {verdict: 1}, file.name


def test_cases_read_alike(verifiers: Verifiers):
    files = [*dispute_files(), *repair_files().values()]
    assert verifiers.agreed(files) == {"PROVEN": len(files)}


def test_overviews_and_crowded_cases_read_alike(verifiers: Verifiers):
    files = machine_files().values()
    assert verifiers.agreed(files) == {"PROVEN": len(files)}


def test_cases_whose_hashes_hold_but_not_their_form_are_refused_alike(verifiers: Verifiers):
    for file, code in unsound_cases():
        assert verifiers.agreed([file]) == {code: 1}, file.name


@pytest.mark.parametrize("seed", seeds(0, 4))
def test_the_proofs_of_a_random_chain_read_alike(verifiers: Verifiers, seed: int):
    files = list(files_of(traffic(seed, rounds=30)))
    assert verifiers.agreed(files) == {"PROVEN": len(files)}


def test_a_disqualified_witness_and_an_open_vote_read_alike(verifiers: Verifiers):
    ledger = Ledger(world().genesis)
    ledger.disqualify("maker", "maker-1")
    ledger.append(proposing(ledger, ChangeProtocol(2, 99)))
    ledger.append(ledger.sign(voting(ledger, 1, approve=True), by=[signer("plant/admin")]))
    files = [ledger.file(f"block {at}", block_claim(ledger.builder(), at)) for at in (1, 3)]
    assert verifiers.agreed(files) == {"PROVEN": 2}
    text = "".join(verifiers.python(file)[1] for file in files)
    for words in ("maker      no signature", "was disqualified.", "That did not yet decide"):
        assert words in text


def test_wrong_anchors_a_recovery_and_a_mailed_file_read_alike(verifiers: Verifiers):
    by_name = {file.name: file for file in case_files()}
    twin, later = by_name["twin from genesis"], by_name["head from a head"]
    recovery, early = until_the_second_change().recover().raw, world().builder(4)
    files = [
        replace(twin, chain_id=None),
        replace(twin, chain_id=bytes(32)),
        replace(twin, head=later.head),
        replace(later, head=None),
        replace(later, head=twin.raw),
        replace(twin, recovery=recovery),
        replace(later, head=None, chain_id=twin.chain_id, recovery=recovery),
        replace(twin, recovery=recovery[1:]),
        replace(twin, raw=early.bundle(early.head_claim()), recovery=recovery + b"\r\n"),
        replace(twin, raw=b"\xef\xbb\xbf" + twin.raw.replace(b"\n", b"\r\n") + b"\r\n"),
        replace(twin, raw=b""),
    ]
    assert verifiers.agreed(files) == {
        "PROOF_NOT_ANCHORED": 4,
        "PROOF_WRONG_CHAIN": 1,
        "PROOF_TRUNCATED": 2,
        "PROOF_RECOVERY": 1,
        "PROVEN": 2,
        "PROOF_MALFORMED": 1,
    }


def test_every_operation_and_proposal_is_worded_alike(verifiers: Verifiers):
    operations = [
        Operation(),
        *EVERY_KIND,
        *(operation for operation, _ in BAD.values()),
        *random_operations(seed=0, each_kind=by_length(15, 500)),
    ]
    worded = set[str | None]()
    for each in operations:
        done, requested = describe(each, done=True), describe(each, done=False)
        expected = [done, requested, _json_text(operation_json(each))]
        assert verifiers.typescript(operation=each.SerializeToString()) == expected
        if "cannot read" not in done:
            worded |= {each.WhichOneof("kind"), each.propose.WhichOneof("change")}
    assert worded == {None, *variants("operation"), *variants("proposal")}


def test_a_block_with_every_operation_reads_alike(verifiers: Verifiers):
    ledger = Ledger()
    ledger.append(*map(ledger.sign, EVERY_KIND))
    file = ledger.file("every operation", block_claim(ledger.builder(), 1))
    assert verifiers.agreed([file]) == {"PROVEN": 1}


def test_floats_are_written_alike(verifiers: Verifiers):
    halves = [123456789012344.5, -123456789012345.5, 2**-22, 12345678901234.25]
    for each in (*halves, *random_floats(seed=0, count=by_length(500, 20_000))):
        assert verifiers.typescript(double=struct.pack(">d", each)) == [repr(each), rounded(each)]


@pytest.mark.parametrize("seed", seeds(1, 10))
def test_altered_files_get_the_same_verdict(verifiers: Verifiers, seed: int):
    files = [*case_files(), *files_of(story(2), each_transaction=False), *opened_files(story(2))]
    files += [each for each in dispute_files() if each.name != "whole case"]  # that one is slow
    verdicts = verifiers.agreed(islice(altered(files, seed), by_length(600, 2_000)))
    print(dict(verdicts.most_common()))  # for pytest -rP
    # A few stay true: a file may leave out a transaction, or list a trace in another order.
    assert verdicts["PROVEN"] < verdicts.total() / 20
    deep = ("STATE", "PROPERTY", "HISTORY", "TRANSACTION", "MEMBERS", "CONSISTENCY", "INVALID")
    assert verdicts.keys() >= {"TRACE_INCOMPLETE", *(f"PROOF_{each}" for each in deep)}


@pytest.mark.parametrize("seed", seeds(1, 4))
def test_records_that_a_lying_quorum_signed_get_the_same_verdict(verifiers: Verifiers, seed: int):
    files, verdicts = files_of(story(2), each_transaction=False), set[str]()
    for index, file in enumerate(islice(forged(files, seed), by_length(150, 1_000))):
        python = verifiers.python(file)
        typescript = verifiers.typescript(proof=file.raw, chainId=file.chain_id)
        if (file.name, python[0], typescript[0]) == ("model", "PROOF_STATE", "PROVEN"):
            continue  # only Python repeats all the ledger's checks of a model
        # Each names the fault in its own words.
        compared = slice(None if python[0] == "PROVEN" else 1)
        assert typescript[compared] == python[compared], f"{file.name}, file {index}"
        verdicts.add(python[0].removeprefix("PROOF_"))
    assert verdicts == {"PROVEN", "STATE", "PROPERTY", "TRANSACTION", "MEMBERS"}


def test_a_rejected_transaction_that_nests_as_deeply_as_any_can_reads_alike(verifiers: Verifiers):
    model = build.model("dtmi:utility:Deep;1", build.prop("mode", build.enum(1)))
    value = model.schemas[0].enum.values[0].value
    for _ in range(46):
        value = value.list_value.items.add()
    value.list_value.SetInParent()
    ledger = Ledger()
    ledger.append(ledger.sign(register_model(model)))
    file = ledger.file("deep", block_claim(ledger.builder(), 1))
    assert verifiers.agreed([file]) == {"PROVEN": 1}
    assert "REJECTED" in verifiers.python(file)[1]
