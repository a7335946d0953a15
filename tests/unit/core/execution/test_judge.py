"""Judging transactions in a block: the order of the checks, and who uses up an id."""

import dataclasses
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest

from tests.support.consortium.governed import join_of, join_with
from tests.support.execution.chain import (
    MAKER,
    SECOND_US,
    START_US,
    UTILITY,
    Chain,
    Judged,
    key_proof,
    member,
    node,
    replace_effect,
    signer,
)
from tests.support.execution.hostile import proposal_of
from tests.support.execution.transactions import BAD
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import (
    admit,
    create,
    increment,
    put_rule,
    retire,
    revoke,
    set_,
    transfer,
    update,
)
from twinledger.client.operations import (
    admit_identity,
    bring_node,
    propose,
    rotate_key,
    submit_evidence,
    update_node,
    vote,
    withdraw,
)
from twinledger.core.consortium.governance.changes import AdmitMember, Change, RemoveMember
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import count
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import endorse_admin
from twinledger.core.consortium.members import Admin, load_consortium
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.transaction import Signer, assemble, sign
from twinledger.core.twins.access_rules import Permission
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.transaction_pb2 import SignedTransaction

LIFETIME_US = DEFAULT_LIMITS.max_lifetime_us


@pytest.fixture
def chain() -> Chain:
    return Chain()


def with_bad_signature(raw: bytes) -> bytes:
    return assemble(SignedTransaction.FromString(raw).body, [bytes(64)])


def alone(chain: Chain, raw: bytes, time_us: int = START_US) -> str:
    """The outcome of a transaction in the next block; it must not have used up its id."""
    (receipt,) = chain.append(raw, time_us=time_us)
    assert receipt.failed_operation is None
    assert receipt.events == ()
    assert chain.newest.consumed == ()
    assert chain.newest.writes == {}
    return receipt.outcome


@pytest.mark.parametrize(("raw", "code"), BAD.values(), ids=BAD)
def test_a_transaction_that_is_not_well_formed_has_no_id_in_its_receipt(
    chain: Chain, raw: bytes, code: Code
):
    (receipt,) = chain.append(raw[: DEFAULT_LIMITS.max_transaction_bytes + 1])
    assert (receipt.transaction_id, receipt.events, receipt.failed_operation) == (b"", (), None)
    assert receipt.outcome == code
    assert chain.newest.consumed == ()


def test_another_chains_transaction_is_rejected_and_leaves_the_id_free(chain: Chain):
    raw = sign(b"o" * 32, [UTILITY], [create("a")], START_US + SECOND_US, bytes(16))
    assert alone(chain, raw) == "WRONG_CHAIN"
    assert chain.newest.receipts[0] != b""


def test_a_transaction_lives_until_block_time_has_passed_its_expiry(chain: Chain):
    last = chain.sign(create("a"), expires_in_us=7)
    late = chain.sign(create("b"), expires_in_us=6)
    assert alone(chain, late, START_US + 7) == "EXPIRED"
    (receipt,) = chain.append(last, time_us=START_US + 7)
    assert receipt.committed


def test_an_expiry_may_not_lie_further_ahead_than_the_longest_lifetime(chain: Chain):
    far = chain.sign(create("a"), expires_in_us=LIFETIME_US + 1)
    assert alone(chain, far) == "LIFETIME_TOO_LONG"
    (receipt,) = chain.append(far, time_us=START_US + 1)
    assert receipt.committed


def test_nobody_signs_for_an_identity_that_is_not_registered(chain: Chain):
    raw = chain.sign(create("a"), by=[signer("utility/stranger")])
    assert alone(chain, raw) == "UNKNOWN_SIGNER"


def test_nobody_signs_for_an_identity_with_another_key(chain: Chain):
    impostor = dataclasses.replace(MAKER, identity=UTILITY.identity)
    assert alone(chain, chain.sign(create("a"), by=[impostor])) == "UNKNOWN_SIGNER"


def test_every_author_must_be_registered(chain: Chain):
    raw = chain.sign(create("a"), by=[UTILITY, signer("maker/stranger")])
    assert alone(chain, raw) == "UNKNOWN_SIGNER"


def test_a_revoked_identity_signs_nothing_from_the_next_transaction_on(chain: Chain):
    gateway = signer("utility/gateway")
    chain.submit(admit("utility/gateway", gateway.key.public_key, Role.OPERATOR))
    before, after = (chain.sign(create(name), by=[gateway]) for name in ("a", "b"))
    receipts = chain.append(before, chain.sign(revoke("utility/gateway")), after)
    assert [receipt.outcome for receipt in receipts] == [
        "COMMITTED",
        "COMMITTED",
        "IDENTITY_REVOKED",
    ]
    assert [used.transaction_index for used in chain.newest.consumed] == [0, 1]


def test_an_identity_signs_from_the_transaction_after_its_admission_on(chain: Chain):
    gateway = signer("utility/gateway")
    early, late = (chain.sign(create(name), by=[gateway]) for name in ("a", "b"))
    admission = chain.sign(admit("utility/gateway", gateway.key.public_key, Role.OPERATOR))
    receipts = chain.append(early, admission, late)
    assert [receipt.outcome for receipt in receipts] == ["UNKNOWN_SIGNER", "COMMITTED", "COMMITTED"]


def test_a_bad_signature_in_a_block_leaves_the_id_to_its_author(chain: Chain):
    good = chain.sign(create("a"))
    receipts = chain.append(with_bad_signature(good), good)
    assert [receipt.outcome for receipt in receipts] == ["BAD_SIGNATURE", "COMMITTED"]
    assert (receipts[0].transaction_id, receipts[1].transaction_id) == (
        b"",
        parse(good, DEFAULT_LIMITS).id,
    )
    assert [used.transaction_index for used in chain.newest.consumed] == [1]


def test_one_bad_signature_of_several_is_enough(chain: Chain):
    good = SignedTransaction.FromString(chain.sign(create("a"), by=[UTILITY, MAKER]))
    assert alone(chain, assemble(good.body, [good.signatures[0], bytes(64)])) == "BAD_SIGNATURE"


def test_a_transaction_takes_effect_once(chain: Chain):
    raw = chain.sign(create("a"))
    receipts = chain.append(raw, raw)
    assert [receipt.outcome for receipt in receipts] == ["COMMITTED", "DUPLICATE"]
    assert [used.transaction_index for used in chain.newest.consumed] == [0]
    assert alone(chain, raw) == "DUPLICATE"


def test_a_transaction_that_failed_in_its_operations_has_used_up_its_id(chain: Chain):
    raw = chain.sign(update("a", set_("x", 1)))
    (receipt,) = chain.append(raw)
    assert (receipt.outcome, receipt.failed_operation) == ("TWIN_NOT_FOUND", 0)
    assert len(chain.newest.consumed) == 1
    chain.submit(create("a"))
    assert alone(chain, raw) == "DUPLICATE"


def test_operations_see_what_those_before_them_did(chain: Chain):
    receipt = chain.submit(
        create("a", set_("x", 1)), update("a", increment("x", 2), expected=1), create("b")
    )
    assert receipt.events == (
        Event(EventKind.TWIN_CREATED, "a", 1),
        Event(EventKind.TWIN_UPDATED, "a", 2),
        Event(EventKind.TWIN_CREATED, "b", 1),
    )


def test_when_one_operation_fails_none_has_happened(chain: Chain):
    state = dict(chain.state.leaves)
    receipt = chain.submit(create("a"), create("b"), create("a"), create("c"))
    assert (receipt.outcome, receipt.failed_operation, receipt.events) == ("TWIN_EXISTS", 2, ())
    assert chain.state.leaves == state
    assert chain.newest.updates == ()


def test_transactions_see_what_those_before_them_did(chain: Chain):
    receipts = chain.append(
        chain.sign(create("a", set_("x", 1))),
        chain.sign(update("a", increment("x", 1)), update("nobody", set_("x", 1))),
        chain.sign(update("a", increment("x", 1), expected=1)),
    )
    assert [receipt.outcome for receipt in receipts] == ["COMMITTED", "TWIN_NOT_FOUND", "COMMITTED"]


def test_the_checks_come_in_the_order_of_the_page(chain: Chain):
    """Each transaction here has the fault of its name and every later one."""
    stranger, revoked = signer("utility/stranger"), signer("utility/former")
    chain.submit(admit("utility/former", revoked.key.public_key, Role.OPERATOR))
    chain.submit(revoke("utility/former"))
    past, fine, far = START_US - 1, START_US + SECOND_US, START_US + LIFETIME_US + 1
    own, other = chain.genesis.chain_id, b"o" * 32
    operations = [update("nobody", set_("x", 1))]
    used = sign(own, [UTILITY], operations, fine, bytes(16))
    chain.append(used)
    cases = [
        (sign(other, [UTILITY] * 2, operations, past, bytes(16)), "DUPLICATE_AUTHOR"),
        (sign(other, [stranger], operations, past, bytes(16)), "WRONG_CHAIN"),
        (sign(own, [stranger], operations, past, bytes(16)), "EXPIRED"),
        (sign(own, [stranger], operations, far, bytes(16)), "LIFETIME_TOO_LONG"),
        (sign(own, [stranger], operations, fine, bytes(16)), "UNKNOWN_SIGNER"),
        (sign(own, [revoked], operations, fine, bytes(16)), "IDENTITY_REVOKED"),
        (used, "BAD_SIGNATURE"),
    ]
    receipts = chain.append(*[with_bad_signatures(raw) for raw, _ in cases])
    assert [receipt.outcome for receipt in receipts] == [outcome for _, outcome in cases]
    assert chain.newest.consumed == ()
    assert alone(chain, used) == "DUPLICATE"


def with_bad_signatures(raw: bytes) -> bytes:
    signed = SignedTransaction.FromString(raw)
    return assemble(signed.body, [bytes(64)] * len(signed.signatures))


def test_several_authors_may_do_what_any_one_of_them_may(chain: Chain):
    gateway = signer("maker/gateway")
    chain.submit(admit("maker/gateway", gateway.key.public_key, Role.DEVICE), by=[MAKER])
    chain.submit(create("pump", set_("x", 1)))
    assert chain.outcome(update("pump", set_("x", 2)), by=[gateway]) == "ACCESS_DENIED"
    assert chain.outcome(update("pump", set_("x", 2)), by=[gateway, UTILITY]) == "COMMITTED"


def test_an_author_that_an_operation_revoked_does_nothing_more_in_its_transaction(chain: Chain):
    second = signer("utility/second")
    chain.submit(chain.admit_admin("utility/second", second.key.public_key))
    receipt = chain.submit(revoke("utility/admin"), create("a"))
    assert (receipt.outcome, receipt.failed_operation) == ("IDENTITY_REVOKED", 1)
    receipt = chain.submit(revoke("utility/admin"), create("a"), by=[second, UTILITY])
    assert (receipt.outcome, receipt.failed_operation) == ("IDENTITY_REVOKED", 1)
    assert chain.submit(create("a"), revoke("utility/admin")).committed


def test_an_author_whose_key_an_operation_changed_signs_anew(chain: Chain):
    name, key = IdentityName("utility/admin"), signer("utility/later").key.public_key
    now, chain_id = load_consortium(chain.state), chain.genesis.chain_id
    made = endorse_admin(now, chain_id, UTILITY, name, key)
    rotate = rotate_key(name, key, made, key_proof(key, name))
    receipt = chain.submit(rotate, create("a"))
    assert (receipt.outcome, receipt.failed_operation) == ("UNKNOWN_SIGNER", 1)
    assert chain.submit(create("a"), rotate).committed


def removed_by_its_own_vote(*after: Operation) -> tuple[Chain, Judged]:
    """A third member casts the vote that removes it, and does something more."""
    chain, plant = Chain(), signer("plant/admin")
    decide(chain, AdmitMember(join_of("plant", 5000)), by=[UTILITY, MAKER])
    chain.submit(create("pump"), by=[plant])
    propose_change(chain, RemoveMember(MemberName("plant")))
    removal = vote(2, proposal_of(chain, 2).plan, approve=True)
    return chain, chain.submit(removal, *after, by=[plant])


def propose_change(chain: Chain, change: Change) -> None:
    ground = agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))
    assert chain.submit(propose(ground, change)).committed


def decide(chain: Chain, change: Change, by: Sequence[Signer]) -> None:
    """The first proposes, the others approve."""
    propose_change(chain, change)
    number = count(chain.state)
    for voter in by[1:]:
        approval = vote(number, proposal_of(chain, number).plan, approve=True)
        assert chain.submit(approval, by=[voter]).committed


PLANT_KEY = signer("plant/new").key.public_key
AFTER_REMOVAL = {
    "admits an admin": admit_identity(
        "plant/new", PLANT_KEY, Role.ADMIN, key_proof=key_proof(PLANT_KEY, "plant/new")
    ),
    "admits an auditor": admit("plant/new", PLANT_KEY, Role.AUDITOR),
    "revokes": revoke("plant/admin"),
    "changes its key": rotate_key("plant/admin", PLANT_KEY),
    "creates a twin": create("valve"),
    "updates its twin": update("pump", set_("x", 1)),
    "opens its twin": put_rule("pump", "everyone", Permission.READ),
    "hands its twin over": transfer("pump", "utility"),
    "votes": vote(2, bytes(32), approve=True),
    "withdraws": withdraw(2),
    "proposes": propose(bytes(32), RemoveMember(MemberName("maker"))),
    "changes its node": update_node("plant-1", peer_address="h:1"),
    "brings a node": bring_node(join_of("plant", 5100, "plant-2")),
    "accuses": submit_evidence(b"evidence"),
}


@pytest.mark.parametrize("after", AFTER_REMOVAL.values(), ids=AFTER_REMOVAL)
def test_a_member_that_is_removed_does_nothing_more_in_that_transaction(after: Operation):
    chain, receipt = removed_by_its_own_vote(after)
    assert (receipt.outcome, receipt.failed_operation) == ("IDENTITY_REVOKED", 1)
    assert load_consortium(chain.state).member(MemberName("plant")) is not None


def test_a_newcomer_cannot_take_the_name_of_a_removed_member_and_with_it_its_twins():
    chain, receipt = removed_by_its_own_vote()
    assert receipt.committed
    stranger = replace(member("plant", 5200), nodes=(node("plant-2", 5200),))
    joining = replace(stranger, admins=(Admin("new", signer("plant/new").key.public_key),))
    ground = agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))
    join = propose(ground, AdmitMember(join_with(joining)))
    assert chain.outcome(join) == "MEMBER_NAME_USED"
    assert chain.outcome(update("pump", set_("x", 1)), by=[signer("plant/new")]) == "UNKNOWN_SIGNER"
    assert chain.outcome(create("valve"), by=[signer("plant/admin")]) == "IDENTITY_REVOKED"


def reads_of(chain: Chain, key: bytes, *transactions: bytes) -> int:
    """How often a block of these transactions, which all commit, reads a key from the state."""
    keys, whole = list[bytes](), chain.state.get

    def counting(wanted: bytes) -> bytes | None:
        keys.append(wanted)
        return whole(wanted)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(chain.state, "get", counting)
        assert all(each.committed for each in chain.append(*transactions))
    return keys.count(key)


def test_authors_are_looked_up_again_only_after_an_operation_that_could_revoke_one(chain: Chain):
    author = b"identity/utility/admin"
    many = [create(f"twin-{number}") for number in range(100)]
    assert reads_of(chain, author, chain.sign(*many)) == 1
    device = admit("utility/device", PLANT_KEY, Role.DEVICE)
    assert reads_of(chain, author, chain.sign(device, create("a")), chain.sign(create("b"))) == 1
    revoking = chain.sign(revoke("utility/device"), create("c"), create("d"))
    assert reads_of(chain, author, revoking) == 2


def test_an_author_that_the_block_knows_is_still_compared_with_each_transactions_key(chain: Chain):
    impostor = Signer(UTILITY.identity, MAKER.key)
    receipts = chain.append(chain.sign(create("a")), chain.sign(create("b"), by=[impostor]))
    assert [each.outcome for each in receipts] == ["COMMITTED", "UNKNOWN_SIGNER"]


def test_a_revocation_that_was_rejected_leaves_its_author_able_to_sign(chain: Chain):
    gateway = signer("utility/gateway")
    chain.submit(admit(gateway.identity, gateway.key.public_key, Role.OPERATOR))
    failing = chain.sign(revoke(gateway.identity), create("a"), by=[UTILITY, gateway])
    receipts = chain.append(failing, chain.sign(create("b"), by=[gateway]))
    assert [each.outcome for each in receipts] == ["IDENTITY_REVOKED", "COMMITTED"]


def test_a_rotated_key_signs_nothing_from_the_next_transaction_on(chain: Chain):
    old = signer("utility/gateway")
    new = Signer(old.identity, signer("next key").key)
    chain.submit(admit(old.identity, old.key.public_key, Role.OPERATOR))
    key = new.key.public_key
    receipts = chain.append(
        chain.sign(create("a"), by=[old]),
        chain.sign(rotate_key(old.identity, key, key_proof=key_proof(key, old.identity))),
        chain.sign(create("b"), by=[old]),
        chain.sign(create("c"), by=[new]),
    )
    outcomes = [each.outcome for each in receipts]
    assert outcomes == ["COMMITTED", "COMMITTED", "UNKNOWN_SIGNER", "COMMITTED"]


def test_a_damaged_state_stops_the_node_and_is_never_a_receipt(chain: Chain):
    chain.submit(create("a"))
    chain.state.leaves[b"twin/a"] = b"\x08"
    with refused(Code.DATA_DAMAGED):
        chain.submit(update("a", set_("x", 1)))


def test_a_damaged_identity_stops_the_node_and_is_never_a_receipt(chain: Chain):
    chain.state.leaves[b"identity/utility/admin"] += b"\0"
    with refused(Code.DATA_DAMAGED):
        chain.submit(create("a"))


FAILURES = [LedgerError(Code.DISK_FULL), LedgerError(Code.TWIN_NOT_FOUND), RuntimeError("closed")]


@pytest.mark.parametrize("failure", FAILURES, ids=repr)
@pytest.mark.parametrize("method", ["seen", "get", "tally"])
def test_an_error_while_reading_the_state_stops_the_node_and_is_never_a_receipt(
    chain: Chain, monkeypatch: pytest.MonkeyPatch, method: str, failure: Exception
):
    """Whatever it is: another node, whose disk is sound, comes to another outcome."""
    whole = getattr(chain.state, method)

    def broken(key: bytes, *_: int) -> Any:
        if method == "get" and not key.startswith(b"twin/"):
            return whole(key)
        raise failure

    raw = chain.sign(create("a", set_("x", 1)))
    monkeypatch.setattr(chain.state, method, broken)
    with pytest.raises(type(failure)) as caught:
        chain.append(raw)
    assert caught.value is failure


def test_a_failure_to_read_the_state_counts_also_when_an_operation_hides_it(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
):
    def broken(_key: bytes) -> bytes:
        raise RuntimeError("closed")

    def hiding(state: StateDraft, *_: object) -> Event:
        monkeypatch.setattr(chain.state, "get", broken)
        with suppress(RuntimeError):
            state.get(b"anything")
        return Event(EventKind.TWIN_CREATED, "a", 1)

    replace_effect(monkeypatch, "create_twin", hiding)
    with pytest.raises(RuntimeError, match="closed"):
        chain.submit(create("a"))


def raising(exception: BaseException) -> Callable[..., Event]:
    def operation(*_: object) -> Event:
        raise exception

    return operation


UNFORESEEN = [
    *(ValueError("x"), RecursionError(), OverflowError(), AssertionError(), StopIteration()),
    *(LedgerError(Code.INTERNAL), LedgerError(Code.GENESIS_INVALID), OSError(5, "x")),
]


@pytest.mark.parametrize("raised", UNFORESEEN, ids=repr)
def test_whatever_else_an_operation_raises_is_one_rejection_and_reported(
    chain: Chain, monkeypatch: pytest.MonkeyPatch, raised: Exception
):
    replace_effect(monkeypatch, "retire_twin", raising(raised))
    state = dict(chain.state.leaves)
    receipt = chain.submit(create("a"), retire("a"))
    assert (receipt.outcome, receipt.failed_operation) == ("EXECUTION_FAULT", 1)
    assert chain.state.leaves == state
    (fault,) = chain.newest.faults
    assert fault.transaction_id == receipt.transaction_id
    assert fault.error.__cause__ is raised


def test_too_little_memory_is_this_nodes_own_fault(chain: Chain, monkeypatch: pytest.MonkeyPatch):
    replace_effect(monkeypatch, "create_twin", raising(MemoryError()))
    with pytest.raises(MemoryError):
        chain.submit(create("a"))


def test_the_receipt_names_the_transaction(chain: Chain):
    raw = chain.sign(create("a"))
    (receipt,) = chain.append(raw)
    assert receipt.transaction_id == parse(raw, DEFAULT_LIMITS).id
