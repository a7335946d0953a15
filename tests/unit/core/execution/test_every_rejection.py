"""Every code with which a transaction's content can be refused, provoked in a block."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from hashlib import sha256
from typing import Any

import pytest

from tests.support.consortium.governed import join_of
from tests.support.consortium.liars import evidence_against
from tests.support.execution.chain import (
    MAKER,
    SECOND_US,
    START_US,
    UTILITY,
    Chain,
    key_proof,
    replace_effect,
    signer,
)
from tests.support.execution.hostile import proposal_of
from tests.support.execution.protocol_2 import approving, asked, correcting, upgraded
from tests.support.execution.protocol_3 import bind, segment
from tests.support.execution.ruling import adopt, adopted, definition
from tests.support.execution.transactions import BAD as BAD_TRANSACTIONS
from tests.support.execution.transactions import passing, proposing
from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    delete_rule,
    increment,
    migrate,
    put_rule,
    put_sign_off,
    record,
    relate,
    retire,
    revoke,
    set_,
    transfer,
    unrelate,
    update,
)
from tests.support.twins.bad_operations import BAD as BAD_OPERATIONS
from tests.support.twins.build import enum, model, prop
from twinledger.client.operations import (
    accept_rule,
    add_rule,
    admit_identity,
    answer_command,
    answer_seal,
    approve,
    ask_approval,
    bring_node,
    correct_samples,
    disable_rule,
    end_rule,
    erase_content,
    erase_series,
    hand_over,
    propose,
    put_content,
    register_model,
    replace_node,
    send_command,
    submit_evidence,
    trigger_rule,
    update_node,
    update_twin,
    vote,
    withdraw,
)
from twinledger.consensus import Configuration, NodeId
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    ChangeProtocol,
    ChangeRules,
    RemoveMember,
)
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.own_changes import CHANGES_A_DAY
from twinledger.core.consortium.rules import ADMINS_MAX, DEFAULT_RULES
from twinledger.core.ledger.catalogue import REJECTIONS
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.receipt import Event
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.transaction import Signer, assemble, sign
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.content.records import PATHS_MAX
from twinledger.core.twins.operations.lifecycle import CreateTwin
from twinledger.core.twins.operations.lifecycle import create as create_twin
from twinledger.core.twins.operations.rules import ACCEPTED_MAX
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.rule_pb2 import RuleDefinition
from twinledger.v1.transaction_pb2 import SignedTransaction

LIMITS = replace(DEFAULT_LIMITS, max_properties=1, max_relationships=1, max_policy_rules=1)
KEY = UTILITY.key.public_key
LATER = signer("utility/later").key.public_key
CERTIFICATE_HASH = sha256(b"certificate of utility-1").digest()
RULES = ChangeRules((("admit_member_percent", 60),))
LIFETIME_US = LIMITS.max_lifetime_us


def new_key(field: str, name: str) -> Operation:
    """Gives a node this witness or log key, which proves that it is the node's."""
    key = signer(name).key.public_key
    given: dict[str, Any] = {field: key, f"{field}_proof": key_proof(key, "utility-1")}
    return update_node("utility-1", **given)


def private(path: str, *readers: str, commitment: bytes = bytes(32)) -> Operation:
    return put_content("pump", path, commitment, readers or ["member:utility"])


OPERATIONS: dict[Code, Operation] = {
    Code.BAD_READERS: private("file/a", "member:utility", "member:ghost"),
    Code.NOT_A_READER: private("file/a", "member:maker"),
    Code.PROPERTY_IS_PUBLIC: private("reported/x"),
    Code.CONTENT_NOT_FOUND: erase_content("pump", "file/a"),
    Code.TWIN_NOT_FOUND: retire("ghost"),
    Code.TWIN_EXISTS: create("pump"),
    Code.TWIN_RETIRED: retire("old"),
    Code.VERSION_MISMATCH: retire("pump", expected=9),
    Code.PATH_CONFLICT: update("pump", set_("x/y", 1)),
    Code.WRONG_TYPE: update("pump", set_("x", "text"), increment("x", 1.0)),
    Code.PROPERTY_NOT_FOUND: update("pump", delete("y")),
    Code.TOO_MANY_PROPERTIES: update("pump", set_("y", 1)),
    Code.INCREMENT_OVERFLOW: update("pump", increment("x", 2**63 - 1)),
    Code.RELATIONSHIP_EXISTS: relate("pump", "feeds", "pump"),
    Code.RELATIONSHIP_NOT_FOUND: unrelate("pump", "fills", "pump"),
    Code.TOO_MANY_RELATIONSHIPS: relate("pump", "fills", "pump"),
    Code.BAD_SAMPLE_TIME: record("pump", batch("a", [2 * START_US], [1])),
    Code.TOO_MANY_SERIES: record("pump", batch("a", [1], [1]), batch("b", [1], [1])),
    Code.DEADLINE_PASSED: send_command("pump", "reboot", deadline=START_US),
    Code.DEADLINE_TOO_FAR: send_command("pump", "reboot", deadline=2 * START_US),
    Code.WRONG_DEVICE: send_command("pump", "reboot", deadline=START_US + 1, device="utility/op"),
    Code.COMMAND_NOT_FOUND: answer_command("pump", "reboot", 1),
    Code.ACCESS_DENIED: retire("theirs"),
    Code.SIGN_OFF_MISSING: retire("signed"),
    Code.NO_SUCH_POLICY_ENTRY: delete_rule("pump", "everyone", effect=Effect.REVOKE),
    Code.POLICY_TOO_LARGE: put_rule("signed", "everyone", Permission.READ),
    Code.MEMBER_NOT_FOUND: transfer("pump", "ghost"),
    Code.ALREADY_OWNER: transfer("pump", "utility"),
    Code.NAMESPACE_DENIED: register_model(model("dtmi:maker:Empty;1")),
    Code.MODEL_INVALID: register_model(model("")),
    Code.MODEL_TOO_LARGE: register_model(model("dtmi:utility:B;1", prop("x", enum("x" * 40_000)))),
    Code.MODEL_EXISTS: register_model(model("dtmi:utility:Empty;1")),
    Code.MODEL_NOT_FOUND: create("new", model="dtmi:utility:Ghost;1"),
    Code.MODEL_VIOLATION: create("new", set_("x", 1), model="dtmi:utility:Empty;1"),
    Code.MIGRATION_OUTDATED: migrate("pump", "dtmi:utility:Empty;1"),
    Code.TWIN_DOES_NOT_FIT: migrate("pump", "dtmi:utility:Empty;1", properties=["reported/x"]),
    Code.INVALID_RULE: add_rule(RuleDefinition()),
    Code.WRONG_RULE_VERSION: add_rule(definition("require true"), 2),
    Code.UNKNOWN_RULE: accept_rule("utility/ghost", 1),
    Code.IDENTITY_NOT_FOUND: revoke("utility/ghost"),
    Code.LAST_ADMIN: revoke("utility/admin"),
    Code.NODE_NOT_FOUND: update_node("ghost-1", peer_address="h:1"),
    Code.LAST_CERTIFICATE: update_node("utility-1", remove_certificate=CERTIFICATE_HASH),
    Code.BAD_CERTIFICATE: update_node("utility-1", remove_certificate=bytes(32)),
    Code.SEAT_TAKEN: bring_node(join_of("utility", 5000, "utility-2")),
    Code.NODE_ID_USED: replace_node("utility-1", join_of("utility", 5000, "utility-1")),
    Code.BAD_ENDORSEMENT: new_key("witness_key", "new"),
    Code.KEY_USED: new_key("log_key", "old log key"),
    Code.PROPOSAL_NOT_FOUND: withdraw(99),
    Code.PROPOSAL_CLOSED: withdraw(2),
    Code.NOT_THE_PROPOSER: withdraw(3),
    Code.GROUND_MOVED: propose(bytes(32), RULES),
    Code.EXECUTION_FAULT: create("unforeseen"),
}


def expired(chain: Chain) -> bytes:
    """A vote in the block after the last one it could have stood in."""
    chain.append(time_us=START_US + DEFAULT_RULES.proposal_lifetime_us + 1)
    return chain.sign(vote(3, proposal_of(chain, 3).plan, approve=True))


def too_often(chain: Chain) -> bytes:
    """One change more than a member may make in a day; four were made before."""
    for number in range(4, CHANGES_A_DAY):
        assert chain.submit(update_node("utility-1", peer_address=f"h:{number}")).committed
    return chain.sign(update_node("utility-1", peer_address="h:1"))


def one_admin_more(chain: Chain) -> bytes:
    """One more than a member may have; it has one from genesis."""
    made = [
        chain.admit_admin(f"utility/a{number}", signer(f"admin {number}").key.public_key)
        for number in range(ADMINS_MAX)
    ]
    assert chain.submit(*made[1:]).committed
    return chain.sign(made[0])


def accusing(chain: Chain, member: str, named: str = "") -> bytes:
    evidence = evidence_against(member, chain.genesis.chain_id, named=named)
    return chain.sign(submit_evidence(evidence.encode()))


def accusing_again(chain: Chain) -> bytes:
    """With a third member there is a quorum without the liar's key."""
    passing(chain, AdmitMember(join_of("plant", 5000)))
    voters = tuple(sorted(map(NodeId, ("maker-1", "plant-1", "utility-1"))))
    chain.configure(Configuration(voters))
    (first,) = chain.append(accusing(chain, "maker"))
    assert first.committed, first.outcome
    return accusing(chain, "maker")


def removed(chain: Chain) -> bytes:
    """Another one would join under the name of a member that is gone."""
    passing(chain, AdmitMember(join_of("plant", 5000)))
    passing(chain, RemoveMember(MemberName("plant")))
    return proposing(chain, AdmitMember(join_of("plant", 6000, "plant-2")))


def unrelated_model(chain: Chain) -> bytes:
    other, new = "dtmi:utility:Other;1", create("new", model="dtmi:utility:Empty;1")
    assert chain.submit(register_model(model(other)), new).committed
    return chain.sign(migrate("new", other))


def whole_map(chain: Chain) -> bytes:
    guard = put_sign_off("pump", 1, ["member:maker"], Permission.WRITE, path="reported/x/y")
    assert chain.submit(guard).committed
    return chain.sign(update("pump", set_("x", {"y": 1})))


def without_model(chain: Chain) -> bytes:
    passing(chain, ChangeRules((("require_models", 1),)))
    return chain.sign(create("new"))


def commanding(chain: Chain, count: int) -> Operation:
    """Sends requests, of which the first has the number 3, and returns another."""
    request = send_command("pump", "reboot", deadline=START_US + 1)
    assert chain.submit(*[request] * count).committed
    return request


def answering_again(chain: Chain) -> bytes:
    device, answer = signer("utility/device"), answer_command("pump", "reboot", 3)
    commanding(chain, 1)
    chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE))
    assert chain.submit(answer, by=[device]).committed
    return chain.sign(answer, by=[device])


def answering_late(chain: Chain) -> bytes:
    commanding(chain, 1)
    chain.append(time_us=START_US + 1)
    return chain.sign(answer_command("pump", "reboot", 3))


def after(chain: Chain, first: list[Operation], then: Operation) -> bytes:
    assert chain.submit(*first).committed
    return chain.sign(then)


def one_file_more(chain: Chain) -> bytes:
    chain.state.tallies[b"content/pump"] = PATHS_MAX
    return chain.sign(private("file/a"))


def for_a_former_member(chain: Chain) -> bytes:
    removed(chain)
    return chain.sign(private("file/a", "member:utility", "member:plant"))


def after_a_put(*operations: Operation) -> Callable[[Chain], bytes]:
    return lambda chain: after(chain, [private("reported/y"), *operations[:-1]], operations[-1])


def one_rule_more(chain: Chain) -> bytes:
    rules = [definition("require true", f"r{number}") for number in range(ACCEPTED_MAX + 1)]
    *first, last = [each for rule in rules for each in adopted(rule)]
    return after(chain, first, last)


def under_rule(chain: Chain, text: str) -> bytes:
    adopt(chain, text, scope='twin "pump"')
    return chain.sign(update("pump", set_("x", [0] * 100)))


def replacing_too_much(chain: Chain) -> bytes:
    chain.submit(update("pump", set_("x", bytes(100_000))))
    chain.limit(replace(LIMITS, max_block_work=1_000))
    return chain.sign(update("pump", delete("x")))


def not_offered(chain: Chain) -> bytes:
    adopt(chain, 'when x < 0 then create "Order" related by concerns')
    return chain.sign(accept_rule("utility/rule", 1), by=[MAKER])


ADD_RULE, WITHDRAW_RULE = (
    add_rule(definition("require true")),
    disable_rule("utility/rule", everywhere=True),
)
FAILURES_OF_RULES = {
    Code.RULE_ERROR: "derive y = x / 0",
    Code.NO_RELATED_TWIN: "when x != 1 then set y = 1 on fills",
}
"""These refuse a firing, never the transaction that caused it."""

# What needs the state it meets, or another signer.
GOVERNANCE: dict[Code, Callable[[Chain], bytes]] = {
    Code.NOT_A_VOTER: lambda chain: chain.sign(withdraw(1), by=[signer("utility/op")]),
    Code.NO_CHANGE: lambda chain: proposing(chain, ChangeRules((("admit_member_percent", 50),))),
    Code.QUORUM_IMPOSSIBLE: lambda chain: proposing(chain, RemoveMember(MemberName("maker"))),
    Code.PROTOCOL_NOT_LATER: lambda chain: proposing(chain, ChangeProtocol(1, 99)),
    Code.MEMBER_CONFLICT: lambda chain: proposing(chain, AdmitMember(join_of("maker", 5000))),
    Code.MEMBER_NAME_USED: removed,
    Code.MODEL_REQUIRED: without_model,
    Code.MODEL_UNRELATED: unrelated_model,
    Code.GUARDED_PART: whole_map,
    Code.RULE_NOT_ACCEPTED: lambda chain: after(chain, [ADD_RULE], disable_rule("utility/rule")),
    Code.RULE_WITHDRAWN: lambda chain: after(chain, [ADD_RULE, WITHDRAW_RULE], WITHDRAW_RULE),
    Code.TOO_MUCH_REPLACED: replacing_too_much,
    Code.RULE_NOT_OFFERED: not_offered,
    Code.TOO_MANY_ACCEPTED: one_rule_more,
    Code.RULE_VIOLATED: lambda chain: under_rule(chain, "require x == 1"),
    Code.RULE_TOO_COSTLY: lambda chain: under_rule(chain, "require x.all(a, x.all(b, a == b))"),
    Code.TOO_MANY_COMMANDS: lambda chain: chain.sign(commanding(chain, 8)),
    Code.COMMAND_ANSWERED: answering_again,
    Code.COMMAND_EXPIRED: answering_late,
    Code.CONTENT_REPEATED: after_a_put(private("reported/y")),
    Code.CONTENT_ERASED: after_a_put(erase_content("pump", "reported/y"), private("reported/y")),
    Code.READERS_DIFFER: after_a_put(private("reported/y", "member:utility:admin")),
    Code.PROPERTY_IS_PRIVATE: after_a_put(update("pump", set_("y", 1))),
    Code.TOO_MUCH_CONTENT: one_file_more,
    Code.READER_LEFT: for_a_former_member,
    Code.JOIN_INVALID: lambda chain: proposing(chain, AdmitMember(b"no join file")),
    Code.VOTED_TWICE: lambda chain: chain.sign(vote(1, proposal_of(chain, 1).plan, approve=True)),
    Code.PLAN_CHANGED: lambda chain: chain.sign(vote(1, bytes(32), approve=True)),
    Code.PROPOSAL_EXPIRED: expired,
    Code.TOO_MANY_ADMINS: one_admin_more,
    Code.TOO_MANY_CHANGES: too_often,
    Code.EVIDENCE_INVALID: lambda chain: accusing(chain, "maker", named="utility/utility-1"),
    Code.WITNESS_UNKNOWN: lambda chain: accusing(chain, "ghost"),
    Code.WITNESS_DISQUALIFIED: accusing_again,
    Code.IDENTITY_EXISTS: lambda chain: chain.sign(admit("utility/admin", KEY, Role.OPERATOR)),
}


def used(chain: Chain) -> bytes:
    raw = chain.sign(create("once"))
    chain.append(raw)
    return raw


def unsigned(chain: Chain) -> bytes:
    return assemble(SignedTransaction.FromString(chain.sign(create("a"))).body, [bytes(64)])


def elsewhere(_chain: Chain) -> bytes:
    return sign(b"o" * 32, [UTILITY], [create("a")], START_US + SECOND_US, bytes(16))


def crowded(chain: Chain) -> bytes:
    """In a chain whose blocks have no room for any transaction."""
    chain.limit(replace(LIMITS, max_block_transactions=0))
    return chain.sign(create("a"))


SAMPLE, SLIP = (START_US, 5.0), SampleChange(START_US, 5.0, 6.0)
RETIRING = [retire("pump")]


def asking(*inner: Operation, lifetime_us: int = SECOND_US) -> Operation:
    return ask_approval(inner, ["member:maker"], "please", lifetime_us=lifetime_us)


def under_protocol_2(*operations: Operation, after: Sequence[Operation] = ()):
    def build(chain: Chain) -> bytes:
        chain.limit(DEFAULT_LIMITS)
        assert upgraded(chain).submit(record("pump", batch("s", [START_US], [5.0]))).committed
        for each in after:
            assert chain.submit(each).committed
        return chain.sign(*operations)

    return build


def answering(meanwhile: Callable[[Chain, ApprovalRecord], object], by: Signer = MAKER):
    def build(chain: Chain) -> bytes:
        approval = asked(upgraded(chain), *RETIRING)
        meanwhile(chain, approval)
        return chain.sign(approve(approval.number, approval.hash), by=[by])

    return build


def flooding(chain: Chain) -> bytes:
    large = asking(update("pump", set_("x", bytes(30_000))))
    return under_protocol_2(large, after=[large] * 34)(chain)


def under_terms(terms: str, operation: Operation, *by: Signer):
    def build(chain: Chain) -> bytes:
        adopt(upgraded(chain), f"{terms} require true", scope='twin "pump"')
        return chain.sign(operation, by=[UTILITY, *by])

    return build


def once_bound(operations: Callable[[Chain], list[Operation]]):
    def build(chain: Chain) -> bytes:
        assert upgraded(chain, 3).submit(bind()).committed
        return chain.sign(*operations(chain))

    return build


def answering_no_seal(chain: Chain) -> list[Operation]:
    collection = segment(chain).commit_segment.collection
    return [answer_seal(collection, 0, number=1, root=bytes(48), confirms=True)]


def accepting_without_granting(chain: Chain) -> bytes:
    add, accept = adopted(definition("writes without a grant derive x = 1"))
    assert upgraded(chain, 3).submit(add).committed
    return chain.sign(accept)


def handing(giver: str, receiver: str, **fields: Any):
    def build(chain: Chain) -> bytes:
        upgraded(chain, 3).append()
        return chain.sign(hand_over("pump", giver, receiver, **fields), by=[UTILITY, MAKER])

    return build


def erasing_again(chain: Chain) -> list[Operation]:
    chain.submit(erasure := erase_series("pump", ["flow"]))
    return [erasure]


LATE = update_twin("pump", set={"x": 2}, observed_at=1, unless_late=True)
LATER_PROTOCOLS: dict[Code, Callable[[Chain], bytes]] = {
    Code.VALUE_IS_LATE: under_protocol_2(LATE),
    Code.HOUR_CHANGED: under_protocol_2(*correcting("pump", "s", [(START_US, 4.0)], SLIP)),
    Code.SAMPLE_NOT_FOUND: under_protocol_2(
        *correcting("pump", "s", [SAMPLE], SampleChange(START_US, 4.0, 6.0))
    ),
    Code.RECOUNT_MISSING: under_protocol_2(correcting("pump", "s", [SAMPLE], SLIP)[1]),
    Code.TOO_MANY_APPROVALS: flooding,
    Code.APPROVAL_NOT_FOUND: under_protocol_2(approve(1, bytes(32))),
    Code.APPROVAL_DIFFERS: under_protocol_2(approve(1, bytes(32)), after=[asking(*RETIRING)]),
    Code.APPROVAL_CLOSED: answering(lambda chain, approval: approving(chain, approval, MAKER)),
    Code.APPROVAL_EXPIRED: answering(lambda chain, it: chain.append(time_us=it.expires_at_us + 1)),
    Code.APPROVAL_OUTDATED: answering(lambda chain, _: chain.submit(*RETIRING)),
    Code.NOT_AN_APPROVER: answering(lambda *_: None, by=UTILITY),
    Code.RULE_NOT_DUE: under_terms("edition 2", trigger_rule("utility/rule", "pump")),
    Code.RULE_NOT_FOLLOWING: under_terms("follows the twin", end_rule("utility/rule", "pump")),
    Code.RULES_NOT_AGREED: under_terms("follows the twin", transfer("pump", "maker"), MAKER),
    Code.PARTY_MISSING: under_terms("ends only with maker", disable_rule("utility/rule")),
    Code.WRITES_NOT_GRANTED: accepting_without_granting,
    Code.SERIES_IS_PRIVATE: once_bound(lambda _: [record("pump", batch("flow", [0], [5.0]))]),
    Code.SERIES_NOT_BOUND: once_bound(lambda _: [erase_series("pump", ["other"])]),
    Code.SERIES_ERASED: once_bound(erasing_again),
    Code.COLLECTION_CHANGED: once_bound(lambda chain: [segment(chain, as_of=999)]),
    Code.BAD_SEAL: once_bound(answering_no_seal),
    Code.NOT_CUSTODIAN: handing("maker", "utility"),
    Code.BAD_HAND_OVER_TIME: handing("utility", "maker", at=-1),
    Code.BAD_HAND_OVER: handing("utility", "maker", container="old", relationship="contains"),
}
AROUND: dict[Code, Callable[[Chain], bytes]] = {
    Code.BAD_SEGMENT: once_bound(lambda chain: [segment(chain, hours=0)]),
    Code.PROTOCOL_TOO_OLD: lambda chain: chain.sign(LATE),
    Code.BAD_REASON: under_protocol_2(correct_samples("pump", "s", [SLIP], "")),
    Code.BAD_CORRECTION: under_protocol_2(correct_samples("pump", "s", [], "a slip")),
    Code.BAD_APPROVAL: under_protocol_2(asking(*RETIRING, lifetime_us=31 * DAY_US)),
    Code.NOT_APPROVABLE: under_protocol_2(asking(asking(*RETIRING))),
    Code.APPROVAL_TOO_LARGE: under_protocol_2(asking(update("pump", set_("x", bytes(33_000))))),
    Code.WRONG_CHAIN: elsewhere,
    Code.EXPIRED: lambda chain: chain.sign(create("a"), expires_in_us=-1),
    Code.LIFETIME_TOO_LONG: lambda chain: chain.sign(create("a"), expires_in_us=LIFETIME_US + 1),
    Code.UNKNOWN_SIGNER: lambda chain: chain.sign(create("a"), by=[signer("utility/ghost")]),
    Code.IDENTITY_REVOKED: lambda chain: chain.sign(create("a"), by=[signer("utility/former")]),
    Code.IDENTITY_NOT_VALID: lambda chain: chain.sign(create("a"), by=[signer("utility/later")]),
    Code.BAD_SIGNATURE: unsigned,
    Code.DUPLICATE: used,
    Code.BLOCK_FULL: crowded,
}


def rejected_alone(code: Code) -> Callable[[Chain], bytes]:
    """The first case of a code among those that need no state."""
    for raw, expected in BAD_TRANSACTIONS.values():
        if expected is code:
            return lambda _chain: raw
    message = next(message for message, expected in BAD_OPERATIONS.values() if expected is code)
    return lambda chain: chain.sign(message)


def case(code: Code) -> Callable[[Chain], bytes]:
    if code in GOVERNANCE or code in LATER_PROTOCOLS:
        return (GOVERNANCE | LATER_PROTOCOLS)[code]
    if code in OPERATIONS:
        return lambda chain: chain.sign(OPERATIONS[code])
    return AROUND[code] if code in AROUND else rejected_alone(code)


def executed(code: Code) -> bool:
    """Whether it is an operation's own: such a transaction has used its id up."""
    return code in OPERATIONS or code in GOVERNANCE or code in LATER_PROTOCOLS


def unforeseen(state: StateDraft, operation: CreateTwin, context: Context) -> Event:
    """No content is known that raises anything else than a rejection."""
    if operation.twin_id == "unforeseen":
        raise ZeroDivisionError
    return create_twin(state, operation, context)


@pytest.fixture
def chain(monkeypatch: pytest.MonkeyPatch) -> Chain:
    replace_effect(monkeypatch, "create_twin", unforeseen)
    chain = Chain(LIMITS)
    former = signer("utility/former").key.public_key
    made = chain.submit(
        create("pump", set_("x", 1)),
        relate("pump", "feeds", "pump"),
        register_model(model("dtmi:utility:Empty;1")),
        create("old"),
        create("signed"),
        put_sign_off("signed", 1, ["member:maker"], Permission.TRANSFER),
        retire("old"),
        admit("utility/former", former, Role.OPERATOR),
        revoke("utility/former"),
        admit("utility/op", signer("utility/op").key.public_key, Role.OPERATOR),
        admit_identity("utility/later", LATER, Role.OPERATOR, START_US + 1),
        new_key("log_key", "old log key"),
        new_key("log_key", "new log key"),
    )
    theirs = chain.submit(create("theirs"), by=[MAKER])
    assert (made.outcome, theirs.outcome) == ("COMMITTED", "COMMITTED")
    for by in (UTILITY, UTILITY, MAKER):
        chain.append(proposing(chain, RULES, by))
    assert chain.submit(withdraw(2)).outcome == "COMMITTED"
    return chain


@pytest.mark.parametrize("code", FAILURES_OF_RULES)
def test_every_failure_of_a_rule_can_be_triggered_and_leaves_its_cause(chain: Chain, code: Code):
    (result,) = chain.append(under_rule(chain, FAILURES_OF_RULES[code]))
    assert (result.outcome, [each.code for each in result.firings]) == ("COMMITTED", [code])


@pytest.mark.parametrize("code", sorted(REJECTIONS - FAILURES_OF_RULES.keys()))
def test_every_rejection_can_be_triggered_and_changes_nothing(chain: Chain, code: Code):
    raw = case(code)(chain)
    state = dict(chain.state.leaves)
    (receipt,) = chain.append(raw)
    assert receipt.outcome == code
    assert receipt.failed_operation == (0 if executed(code) else None)
    assert chain.state.leaves == state
    details = [refusal.detail for refusal in chain.newest.refusals if refusal.detail]
    assert len(details) == executed(code)
    assert bool(chain.newest.consumed) == executed(code)
