"""A node proves to a caller no more than that caller may read, whatever it requests."""

from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, signer
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import admit, batch, create, put_rule, record, relate, set_, update
from tests.support.proofs.stored_ledger import (
    DEVICE,
    OTHER,
    SECRET,
    Ledger,
)
from twinledger.client import Question, operations
from twinledger.client import proofs as ask
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.trees.state_proof import End, StateProof
from twinledger.core.proofs import light_client
from twinledger.core.twins.access_rules import Permission
from twinledger.server.calls.rate_limits import Rates
from twinledger.v1.ledger_service_pb2 import ProveTwinsRequest

AUDITOR = signer("maker/auditor")
RULE = (Permission.READ, Permission.WRITE)


@pytest.fixture(scope="module")
def ledger(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ledger]:
    """A twin of which a device reads `reported/flow`, one that it reads whole, a hidden one."""
    made = Ledger(tmp_path_factory.mktemp("proving"))
    for who, role in ((DEVICE, Role.DEVICE), (OTHER, Role.DEVICE), (AUDITOR, Role.AUDITOR)):
        made.commit(admit(who.identity, who.key.public_key, role), by=MAKER)
    made.ids = [
        made.commit(
            create("vault-1", set_("level", 1.0)),
            create("pump-7", set_("flow", 1.0), set_("label", SECRET.decode())),
            create("open-1", set_("a", 1.0), set_("b", 2.0)),
            relate("pump-7", "guards", "vault-1"),
        ),
        made.commit(
            put_rule("pump-7", f"identity:{DEVICE.identity}", *RULE, path="reported/flow"),
            put_rule("open-1", "everyone", Permission.READ),
        ),
    ]
    made.ids.append(made.commit(update("pump-7", set_("flow", 2.0)), by=DEVICE))
    made.ids.append(made.commit(update("open-1", set_("a", 3.0))))
    made.ids.append(
        made.commit(update("pump-7", set_("flow", 3.0), set_("label", SECRET.decode())))
    )
    yield made
    made.stored.close()


HEIGHTS = {"mixed": 4, "rules": 5, "own": 6, "open": 7, "half": 8}


def keys_of(claim: Any) -> dict[str, list[bytes]]:
    return {each.id: [leaf.leaf.key for leaf in each.leaves] for each in claim.twins}


def test_parts_of_a_twin_do_not_pass_for_the_whole_twin(ledger: Ledger):
    parts = ledger.ask(DEVICE, ask.readable_twin("pump-7"))
    assert ask.answers(parts, ask.readable_twin("pump-7"))
    assert not ask.answers(parts, ask.twin("pump-7"))


def test_a_device_gets_proofs_of_what_it_may_read(ledger: Ledger):
    claim: Any = ledger.ask(DEVICE, ask.twin_property("pump-7", "reported/flow"))
    assert claim.leaf is not None
    whole: Any = ledger.ask(DEVICE, ask.twin("open-1"))
    assert [leaf.key for leaf in whole.leaves] == [b"reported/a", b"reported/b"]
    state: Any = ledger.ask(DEVICE, ask.state([b"consortium", b"twin/pump-7"]))
    assert all(each.value for each in state.values)


@pytest.mark.parametrize("key", ["reported/label", "desired/x", "relationship/guards/vault-1"])
def test_a_hidden_path_is_refused_whether_it_is_there_or_not(ledger: Ledger, key: str):
    with refused(Code.ACCESS_DENIED, "hidden"):
        ledger.ask(DEVICE, ask.twin_property("pump-7", key))


def test_a_twin_with_a_hidden_part_is_not_proven_whole(ledger: Ledger):
    for question in (ask.twin("pump-7"), ask.history("pump-7")):
        with refused(Code.ACCESS_DENIED, "hidden"):
            ledger.ask(DEVICE, question)
    assert keys_of(ledger.ask(DEVICE, ask.readable_twin("pump-7"))) == {
        "pump-7": [b"reported/flow"]
    }


def test_parts_omit_hidden_paths_just_like_absent_ones(ledger: Ledger):
    asked = ["reported/flow", "reported/label", "relationship/guards/vault-1", "desired/no"]
    wanted = {"pump-7": asked, "vault-1": ["reported/level"], "never": ["reported/x"]}
    assert keys_of(ledger.ask(DEVICE, ask.parts(wanted))) == {"pump-7": [b"reported/flow"]}
    assert keys_of(ledger.ask(AUDITOR, ask.parts(wanted)))["vault-1"] == [b"reported/level"]


@pytest.mark.parametrize(
    "question",
    [
        ask.twin,
        ask.readable_twin,
        ask.history,
        ask.updates,
        lambda twin: ask.silence(twin, 1),
        lambda twin: ask.twin_property(twin, "reported/level"),
    ],
)
def test_a_hidden_twin_is_refused_as_one_that_was_never_there(ledger: Ledger, question: Any):
    refusals = []
    for twin in ("vault-1", "never-1"):
        with pytest.raises(LedgerError) as caught:
            ledger.ask(DEVICE, question(twin))
        refusals.append((caught.value.code, caught.value.detail.replace(twin, "it")))
    assert refusals[0] == refusals[1]
    assert refusals[0][0] is Code.TWIN_NOT_FOUND


def test_the_absence_of_a_twin_is_proven_only_to_readers_of_every_twin(ledger: Ledger):
    for twin in ("vault-1", "never-1"):
        with refused(Code.ACCESS_DENIED):
            ledger.ask(DEVICE, ask.absent(twin))
    with refused(Code.TWIN_EXISTS):
        ledger.ask(DEVICE, ask.absent("pump-7"))
    assert ledger.ask(AUDITOR, ask.absent("never-1")).kind == "absent"


def test_after_a_transfer_the_past_is_proven_to_the_new_owners_people_only(tmp_path: Path):
    ledger, former = Ledger(tmp_path), signer("utility/operator")
    ledger.commit(admit(former.identity, former.key.public_key, Role.OPERATOR), create("sold-1"))
    past = ask.readable_twin("sold-1", at=ledger.newest.header.height)
    ledger.commit(admit(OTHER.identity, OTHER.key.public_key, Role.OPERATOR), by=MAKER)
    assert ledger.ask(former, past).kind == "twin"
    ledger.submit(operations.transfer_twin("sold-1", "maker"), by=[UTILITY, MAKER])
    assert ledger.ask(OTHER, past).kind == "twin"
    with refused(Code.TWIN_NOT_FOUND):
        ledger.ask(former, past)
    ledger.stored.close()


def test_that_a_twin_did_not_exist_yet_is_not_proven_with_a_neighbour(ledger: Ledger):
    height, young = ledger.newest.header.height, [f"young-{number}" for number in range(8)]
    readable = operations.rule("member:maker", [Permission.READ])
    ledger.commit(
        *map(operations.create_twin, young),
        *(operations.put_rule(each, readable) for each in young),
    )
    ends = set[End]()
    for twin in young:
        claim: Any = ledger.ask(AUDITOR, ask.absent(twin, at=height))
        ends.add(end := StateProof.decode(claim.proof).end)
        with refused(Code.ACCESS_DENIED) if end is End.OTHER_LEAF else nullcontext():
            ledger.ask(DEVICE, ask.absent(twin, at=height))
    assert End.OTHER_LEAF in ends


@pytest.mark.parametrize(
    "key",
    [
        b"twin/vault-1",
        b"twin/never-1",
        b"policy/pump-7",
        b"policy/vault-1",
        b"policy/never-1",
        b"recovery/0000000001",
        b"\xff",
    ],
)
def test_a_value_that_is_hidden_from_a_device_is_refused(ledger: Ledger, key: bytes):
    for keys in ([key], [b"consortium", key]):
        with refused(Code.ACCESS_DENIED):
            ledger.ask(DEVICE, ask.state(keys))


def ends(ledger: Ledger, questions: Sequence[Question]) -> list[End | None]:
    """How the proof of each absence ends; None for one that is refused."""
    results: list[End | None] = []
    for question in questions:
        claim: Any = ledger.ask(AUDITOR, question)
        (proof,) = [each.proof for each in getattr(claim, "values", [claim])]
        end = StateProof.decode(proof).end
        if end is End.OTHER_LEAF:
            with refused(Code.ACCESS_DENIED, "another entry"):
                ledger.ask(DEVICE, question)
            results.append(None)
        else:
            assert ledger.ask(DEVICE, question) == claim
            results.append(end)
    return results


@pytest.mark.slow
def test_an_absence_is_proven_to_a_device_only_where_no_neighbour_is_disclosed(ledger: Ledger):
    numbers = range(40)
    names = [f"identity/maker/none-{number}".encode() for number in numbers]
    inside = [ask.twin_property("pump-7", f"reported/flow/{number}") for number in numbers]
    for questions in ([ask.state([name]) for name in names], inside):
        results = ends(ledger, questions)
        assert None in results
        assert set(results) != {None}


def test_one_neighbour_among_many_values_is_refused(ledger: Ledger):
    names = [f"identity/maker/none-{number}".encode() for number in range(40)]
    with refused(Code.ACCESS_DENIED, "another entry"):
        ledger.ask(DEVICE, ask.state([b"consortium", *names]))


def test_a_transaction_is_proven_to_its_author_and_to_readers_of_all_of_it(ledger: Ledger):
    mixed, rules, own, of_open, half = ledger.ids
    for who, asked in (
        (DEVICE, mixed),
        (DEVICE, half),
        (OTHER, mixed),
        (OTHER, rules),
        (OTHER, bytes(32)),
    ):
        with refused(Code.TRANSACTION_NOT_FOUND, asked.hex()):
            ledger.ask(who, ask.transaction(asked))
    assert ledger.ask(DEVICE, ask.transaction(own)).kind == "transaction"
    assert ledger.ask(DEVICE, ask.transaction(of_open)).kind == "transaction"
    assert ledger.ask(OTHER, ask.transaction(of_open)).kind == "transaction"
    with refused(Code.TRANSACTION_NOT_FOUND):
        ledger.ask(OTHER, ask.transaction(own))
    for asked in ledger.ids:
        assert ledger.ask(AUDITOR, ask.transaction(asked)).kind == "transaction"


def test_a_node_that_is_behind_the_caller_does_not_deny_a_transaction(ledger: Ledger):
    with refused(Code.HEIGHT_NOT_REACHED):
        ledger.ask(AUDITOR, ask.transaction(bytes(32)), under_size=99)


def test_a_claim_comes_with_the_newest_head_that_it_is_made_under(ledger: Ledger):
    message = ask.readable_twin("pump-7").to_message(0)
    message.with_head = True
    answer = ledger.answer(AUDITOR, message)
    head = light_client.follow(answer.bundle, ledger.genesis.chain_id, None)
    claim, header = light_client.check_bare_claim(answer.claim, head)
    assert (claim.kind, header.height) == ("twin", head.size - 1)
    # From there on, too.
    message.trusted_size = head.size
    answer = ledger.answer(AUDITOR, message)
    assert light_client.follow(answer.bundle, ledger.genesis.chain_id, head) == head
    assert light_client.check_bare_claim(answer.claim, head)[0] == claim


@pytest.mark.parametrize("question", [ask.twin("nobody"), ask.twin("pump-7"), ask.absent("open-1")])
def test_a_refused_claim_leaves_the_head_alone(ledger: Ledger, question: Question):
    """The caller then sees first whether this node is where the ledger is."""
    message = question.to_message(0)
    message.with_head = True
    answer = ledger.answer(DEVICE, message)
    assert light_client.follow(answer.bundle, ledger.genesis.chain_id, None).head is not None
    assert not answer.claim


def disclosed(claim: Any) -> dict[int, int]:
    """By height: how many transactions each block of a claim shows."""
    return {
        BlockHeader.decode(each.block.header).height: len(each.transactions)
        for each in claim.blocks
    }


def test_updates_leave_out_the_transactions_that_are_hidden(ledger: Ledger):
    assert set(disclosed(ledger.ask(DEVICE, ask.updates("pump-7"))).items()) >= {
        (HEIGHTS["mixed"], 0),
        (HEIGHTS["own"], 1),
    }
    assert disclosed(ledger.ask(DEVICE, ask.updates("open-1")))[HEIGHTS["open"]] == 1
    assert set(disclosed(ledger.ask(AUDITOR, ask.updates("pump-7"))).values()) == {1}


@pytest.mark.parametrize(
    ("who", "block", "count"),
    [
        (DEVICE, "mixed", 0),
        (DEVICE, "rules", 1),  # each of these rules means it
        (OTHER, "rules", 0),
        (DEVICE, "own", 1),
        (DEVICE, "half", 0),
        (OTHER, "own", 0),
        (OTHER, "open", 1),
        (AUDITOR, "mixed", 1),
    ],
)
def test_a_block_shows_the_transactions_that_one_may_see(
    ledger: Ledger, who: Signer, block: str, count: int
):
    claim = ledger.ask(who, ask.block_transactions(HEIGHTS[block], [0, 1]))
    assert disclosed(claim) == {HEIGHTS[block]: count}


def test_a_whole_block_is_for_those_who_read_everything(ledger: Ledger):
    with refused(Code.ACCESS_DENIED):
        ledger.ask(DEVICE, ask.block(HEIGHTS["open"]))
    assert ledger.ask(AUDITOR, ask.block(HEIGHTS["mixed"])).kind == "block"


def test_a_node_far_beyond_the_newest_certified_head_answers_wait_and_not_pruned(
    tmp_path: Path,
):
    """As one does that catches up: certificates reach it later than blocks."""
    behind = Ledger(tmp_path)
    behind.commit(create("pump-7", set_("flow", 1.0)))
    known = behind.certificate
    behind.ask(UTILITY, ask.head(), known)
    while behind.stored.store.trees.oldest_height <= known.checkpoint.height:
        behind.commit(update("pump-7", set_("flow", 2.0)))
    for question in (ask.head(), ask.twin("pump-7")):
        with refused(Code.NOT_CERTIFIED, f"it knows {known.checkpoint.height} as certified"):
            behind.ask(UTILITY, question, known)
    behind.ask(UTILITY, ask.head())
    with refused(Code.PRUNED):
        behind.ask(UTILITY, ask.twin("pump-7", at=1))
    behind.stored.close()


@pytest.mark.parametrize(
    ("key", "operation"),
    [
        ("policy/pump", put_rule("pump", "everyone", Permission.READ)),
        ("command-list/pump", operations.send_command("pump", "drain", deadline=START_US + 1)),
        ("totals/pump/flow/1970-01", record("pump", batch("flow", [0], [1]))),
    ],
)
def test_a_neighbours_hash_confirms_no_guess_even_to_one_who_knows_the_last_transaction(
    key: str, operation: Any
):
    """The guess is right: another ledger had the same operations, and the same last transaction."""
    chain = Chain()
    real, guessed = Chain(), Chain()
    last = chain.sign(operation)
    for each in (real, guessed):
        assert each.append(chain.sign(create("pump"), operation))[0].committed
        assert each.append(last)[0].committed
    assert real.state.get(key.encode()) != guessed.state.get(key.encode())


def test_each_twin_of_a_shared_call_counts_against_the_rate_limit(
    ledger: Ledger, monkeypatch: pytest.MonkeyPatch
):
    caller, taken = ledger.caller(AUDITOR), list[int]()
    monkeypatch.setattr(Rates, "take", lambda _, __, count, ___: taken.append(count) or 1)
    alone = ask.twin("open-1").to_message(0)
    alone.under_size = ledger.certificate.checkpoint.size
    request = ProveTwinsRequest(twins=[alone.twin] * 4, under_size=alone.under_size)
    answer = ledger.proving().prove_twins(request, caller.take_shared(4), caller)
    assert taken == [3], "the call itself has paid for one"
    assert answer.claims == [ledger.answer(AUDITOR, alone).claim] * 2 + [b""] * 2
