"""Operations that parsing must refuse."""

import math
from types import SimpleNamespace
from typing import cast

from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    increment,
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
from twinledger.client.operations import (
    admit_identity,
    answer_command,
    erase_content,
    propose,
    put_content,
    raise_event,
    replace_node,
    rotate_key,
    send_command,
    share_content,
    update_node,
    vote,
    withdraw,
)
from twinledger.core.consortium.governance.changes import AdmitMember, ChangeRules, RemoveMember
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.v1 import governance_pb2
from twinledger.v1 import operation_pb2 as wire
from twinledger.v1.value_pb2 import Value

KEY = SigningKey.load(bytes(32)).public_key
READ = Permission.READ
NO_EFFECT = cast("Effect", SimpleNamespace(value=0))


def with_role(role: int) -> wire.Operation:
    message = admit("utility/gateway", KEY, Role.DEVICE)
    message.admit_identity.role = role  # type: ignore[assignment]
    return message


def with_section(section: int) -> wire.Operation:
    message = update("pump-7", set_("level", 1))
    message.update_twin.changes[0].section = section  # type: ignore[assignment]
    return message


def rule_at(path: str) -> wire.Operation:
    return put_rule("a", "everyone", READ, path=path)


def signed_by(required: int, *parties: str) -> wire.Operation:
    return put_sign_off("a", required, parties, Permission.WRITE)


BAD: dict[str, tuple[wire.Operation, Code]] = {
    "no batch": (record("a"), Code.BAD_BATCH),
    "a huge sample": (record("a", batch("t", [1], [1e300])), Code.SAMPLE_TOO_LARGE),
    "no kind": (wire.Operation(), Code.UNKNOWN_OPERATION),
    "a proposal of nothing": (
        wire.Operation(propose=governance_pb2.Propose(ground=bytes(32))),
        Code.BAD_PROPOSAL,
    ),
    "a short ground": (propose(bytes(31), RemoveMember(MemberName("a"))), Code.BAD_PROPOSAL),
    "a vote on no plan": (vote(1, b"", approve=True), Code.BAD_PROPOSAL),
    "a proposal's number beyond the state's": (withdraw(2**63), Code.BAD_PROPOSAL),
    "an empty join file": (propose(bytes(32), AdmitMember(b"")), Code.BAD_PROPOSAL),
    "a large join file": (propose(bytes(32), AdmitMember(bytes(16_385))), Code.BAD_PROPOSAL),
    "a bad member": (propose(bytes(32), RemoveMember(MemberName("a/b"))), Code.BAD_PROPOSAL),
    "no rule": (propose(bytes(32), ChangeRules(())), Code.BAD_PROPOSAL),
    "a rule twice": (propose(bytes(32), ChangeRules((("a", 1), ("a", 2)))), Code.BAD_PROPOSAL),
    "a replacement by nothing": (replace_node("a-1", b""), Code.BAD_PROPOSAL),
    "a replacement of nothing by nothing": (replace_node("", b""), Code.BAD_PROPOSAL),
    "a replacement of a bad id": (replace_node("a 1", b"join file"), Code.BAD_NODE),
    "a bad node id": (update_node("a 1"), Code.BAD_NODE),
    "a bad address": (update_node("a-1", peer_address="h"), Code.BAD_NODE),
    "a bad port": (update_node("a-1", client_address="h:0"), Code.BAD_NODE),
    "a bad witness key": (update_node("a-1", witness_key=b"\xff" * 32), Code.BAD_KEY),
    "an empty log key": (update_node("a-1", log_key=b""), Code.BAD_KEY),
    "a short hash": (update_node("a-1", remove_certificate=bytes(31)), Code.BAD_NODE),
    "a validity before 1970": (update_node("a-1", add_certificate=(b"x", -1)), Code.BAD_NODE),
    "a bad new key": (rotate_key("a/b", bytes(31)), Code.BAD_KEY),
    "an admin for a while": (
        admit_identity("a/b", KEY, Role.ADMIN, valid_until=5),
        Code.BAD_VALIDITY,
    ),
    "a validity that ends first": (
        admit_identity("a/b", KEY, Role.DEVICE, 5, 5),
        Code.BAD_VALIDITY,
    ),
    "a validity below zero": (admit_identity("a/b", KEY, Role.DEVICE, -1), Code.BAD_VALIDITY),
    "a bad id": (create("a/b"), Code.BAD_TWIN_ID),
    "a bad model": (create("a", model="\n"), Code.BAD_MODEL),
    "a deletion at birth": (create("a", delete("level")), Code.BAD_CHANGE),
    "an increment at birth": (create("a", increment("level", 1)), Code.BAD_CHANGE),
    "an update of nothing": (update("a"), Code.BAD_CHANGE),
    "an update of a bad id": (update("", set_("level", 1)), Code.BAD_TWIN_ID),
    "a bad path": (update("a", set_("a//b", 1)), Code.BAD_PATH),
    "a deep path": (update("a", set_("a/b/c/d/e/f/g/h/i", 1)), Code.PATH_TOO_DEEP),
    "an unknown section": (with_section(3), Code.BAD_CHANGE),
    "a change of no kind": (update("a", wire.PropertyChange(path="x")), Code.BAD_CHANGE),
    "delete false": (update("a", wire.PropertyChange(path="x", delete=False)), Code.BAD_CHANGE),
    "a value of no kind": (
        update("a", wire.PropertyChange(path="x", set=Value())),
        Code.BAD_VALUE,
    ),
    "not a number": (update("a", set_("x", math.nan)), Code.NOT_FINITE),
    "an infinite amount": (update("a", increment("x", math.inf)), Code.NOT_FINITE),
    "a deep value": (update("a", set_("x", [[[[[[[[[]]]]]]]]])), Code.VALUE_TOO_DEEP),
    "a text as amount": (update("a", increment("x", "1")), Code.WRONG_TYPE),
    "a bool as amount": (update("a", increment("x", True)), Code.WRONG_TYPE),
    "a bad name": (relate("a", "is-part-of", "b"), Code.BAD_RELATIONSHIP),
    "a bad source": (relate("", "feeds", "b"), Code.BAD_TWIN_ID),
    "a bad target": (unrelate("a", "feeds", "b c"), Code.BAD_TWIN_ID),
    "a bad successor": (retire("a", "b c"), Code.BAD_TWIN_ID),
    "succeeding oneself": (retire("a", "a"), Code.BAD_TWIN_ID),
    "a bad identity": (admit("gateway", KEY, Role.DEVICE), Code.BAD_IDENTITY),
    "a short key": (admit("utility/gateway", KEY[:31], Role.DEVICE), Code.BAD_KEY),
    "a key off the curve": (admit("utility/gateway", b"\xff" * 32, Role.DEVICE), Code.BAD_KEY),
    "no role": (with_role(0), Code.BAD_ROLE),
    "an unknown role": (with_role(6), Code.BAD_ROLE),
    "revoking nobody": (revoke(""), Code.BAD_IDENTITY),
    "a command without a name": (send_command("a", "", deadline=1), Code.BAD_PATH),
    "a command for half a name": (
        send_command("a", "x", deadline=1, device="d"),
        Code.BAD_IDENTITY,
    ),
    "a large request": (send_command("a", "x", "x" * 8_188, deadline=1), Code.BAD_COMMAND),
    "a large result": (answer_command("a", "x", 1, "x" * 8_188), Code.BAD_COMMAND),
    "a large error": (answer_command("a", "x", 1, error="x" * 8_188), Code.BAD_COMMAND),
    "a large event": (raise_event("a", "x", "x" * 8_188), Code.BAD_VALUE),
    "an event without a name": (raise_event("a", ""), Code.BAD_PATH),
    "an error without a text": (answer_command("a", "x", 1, error=""), Code.BAD_COMMAND),
    "a short commitment": (put_content("a", "file/x", b"x", ["member:a"]), Code.BAD_CONTENT),
    "a private series": (erase_content("a", "telemetry/x"), Code.BAD_CONTENT),
    "a file without a name": (erase_content("a", "file"), Code.BAD_PATH),
    "content for nobody": (put_content("a", "file/x", bytes(32), []), Code.BAD_READERS),
    "content for everyone": (share_content("a", "file/x", add=["everyone"]), Code.BAD_READERS),
    "too many readers": (
        share_content("a", "file/x", add=[f"member:m{n}" for n in range(33)]),
        Code.BAD_READERS,
    ),
    "no change of readers": (share_content("a", "file/x"), Code.BAD_READERS),
    "a subject that is no word": (put_rule("a", "nobody", READ), Code.BAD_SUBJECT),
    "a subject without a name": (put_rule("a", "member:", READ), Code.BAD_SUBJECT),
    "a subject of no role": (put_rule("a", "member:maker:owner", READ), Code.BAD_SUBJECT),
    "a subject of half a name": (put_rule("a", "identity:maker", READ), Code.BAD_SUBJECT),
    "a rule at a slash": (rule_at("/"), Code.BAD_POLICY_PATH),
    "a rule below a slash": (rule_at("/x"), Code.BAD_POLICY_PATH),
    "a rule in no section": (rule_at("flow"), Code.BAD_POLICY_PATH),
    "a rule at half a path": (rule_at("reported/"), Code.BAD_POLICY_PATH),
    "a rule at half a relationship": (rule_at("relationship/"), Code.BAD_POLICY_PATH),
    "a rule below a relationship": (rule_at("relationship/x/y/z"), Code.BAD_POLICY_PATH),
    "a rule at half a series": (rule_at("telemetry/"), Code.BAD_POLICY_PATH),
    "a rule at no command": (rule_at("command/re boot"), Code.BAD_POLICY_PATH),
    "a rule too deep": (rule_at("reported/a/b/c/d/e/f/g/h/i"), Code.BAD_POLICY_PATH),
    "a rule of no effect": (
        put_rule("a", "everyone", READ, effect=NO_EFFECT),
        Code.BAD_ACCESS_RULE,
    ),
    "a rule of no permission": (put_rule("a", "everyone"), Code.BAD_ACCESS_RULE),
    "a permission twice": (put_rule("a", "everyone", READ, READ), Code.BAD_ACCESS_RULE),
    "an unknown permission": (put_rule("a", "everyone", Permission(128)), Code.BAD_ACCESS_RULE),
    "writing a relationship": (
        put_rule("a", "everyone", Permission.WRITE, path="relationship"),
        Code.BAD_ACCESS_RULE,
    ),
    "relating a property": (
        put_rule("a", "everyone", Permission.RELATE, path="reported"),
        Code.BAD_ACCESS_RULE,
    ),
    "commanding a series": (
        put_rule("a", "everyone", Permission.COMMAND, path="telemetry/flow"),
        Code.BAD_ACCESS_RULE,
    ),
    "relating a command": (
        put_rule("a", "everyone", Permission.RELATE, path="command"),
        Code.BAD_ACCESS_RULE,
    ),
    "handing over a part": (
        put_rule("a", "everyone", Permission.TRANSFER, path="reported"),
        Code.BAD_ACCESS_RULE,
    ),
    "a sign-off by everyone": (signed_by(1, "everyone"), Code.BAD_SIGN_OFF),
    "a sign-off of reading": (put_sign_off("a", 1, ["member:maker"], READ), Code.BAD_SIGN_OFF),
    "a sign-off by none": (signed_by(0, "member:maker"), Code.BAD_SIGN_OFF),
    "a sign-off by more than there are": (signed_by(2, "member:maker"), Code.BAD_SIGN_OFF),
    "a party twice": (signed_by(2, "member:maker", "member:maker"), Code.BAD_SIGN_OFF),
    "more parties than authors": (
        signed_by(1, *(f"member:m{number}" for number in range(9))),
        Code.BAD_SIGN_OFF,
    ),
    "an owner of a bad name": (transfer("a", "b/c"), Code.BAD_MEMBER),
}
