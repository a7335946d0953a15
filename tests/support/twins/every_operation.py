"""An example of every kind of operation."""

from tests.support.execution.chain import UTILITY
from tests.support.execution.ruling import definition
from tests.support.ledger.wire import batch, migrate, record
from tests.support.twins.build import array, enum, model, prop
from twinledger.client import Role, Samples, Section, Timestamp, operations
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.rule_pb2 import Expression, RuleDefinition

_CHANGES = [SampleChange(1, 2100.0, 21), SampleChange(2, "on", withdrawn=True)]
_DELEGATES = "member:maker:delegate"

SINCE_PROTOCOL_2 = [
    operations.recount_samples("pump-7", "flow", Samples([1, 2], [2100.0, "on"]), _CHANGES),
    operations.correct_samples("pump-7", "flow", _CHANGES, "decimal slip"),
    operations.put_fleet_rule("dtmi:maker:Pump;1", operations.rule("everyone", [Permission.READ])),
    operations.delete_fleet_rule("Pump", "everyone", path="desired", effect=Effect.REVOKE),
    operations.ask_approval(
        [operations.transfer_twin("pump-7", "maker")], ["member:maker"], "sold"
    ),
    operations.approve(12, bytes(32)),
    operations.decline(12, bytes(32), "too dear"),
    operations.update_twin("pump-7", set={"door": "open"}, observed_at=5, unless_late=True),
    operations.relate("pump-7", "feeds", "tank-1", properties={"medium": "air", "metres": 2.0}),
    operations.propose(bytes(32), ChangeProtocol(3, 99), reason="all nodes are ready"),
    operations.admit_identity("utility/lead", UTILITY.key.public_key, Role.DELEGATE),
    operations.put_rule("pump-7", operations.rule("everyone", [Permission.CORRECT])),
    operations.put_rule("pump-7", operations.rule("everyone:delegate", [Permission.READ])),
    operations.delete_rule("pump-7", _DELEGATES),
    operations.put_sign_off("pump-7", operations.sign_off(1, [_DELEGATES], [Permission.WRITE])),
    operations.put_sign_off("pump-7", operations.sign_off(1, ["member:a"], [Permission.CORRECT])),
    operations.put_content("pump-7", "reported/price", bytes(32), [_DELEGATES]),
    operations.share_content("pump-7", "file/a.pdf", add=[_DELEGATES]),
    operations.share_content("pump-7", "file/a.pdf", remove=[_DELEGATES]),
    operations.close_alarm("pump-7", "motor/stalled", 3, "bearing replaced"),
    operations.trigger_rule("utility/open", "pump-7"),
    operations.end_rule("maker/warranty", "pump-7"),
    operations.transfer_twin("pump-7", "maker", rules=["maker/warranty@1"]),
    operations.add_rule(
        definition(
            "follows the twin ends only with maker require cycles >= before.cycles",
            scope='model "dtmi:maker:Pump;1" and subtypes',
        )
    ),
    operations.add_rule(
        definition(
            "when silent(flow) && level > related(feeds).level for 1h"
            " then set stale = true on each includes"
        )
    ),
]
"""Each operation, field, role and permission that protocol 2 adds, in each place it can stand."""

_PART = {"container": "pallet", "relationship": "contains"}
OF_CUSTODY = [
    operations.hand_over("pump-7", "utility", "maker"),
    operations.report_custody("pump-7", "maker", "not on the truck", lost=True, at=5),
    operations.transfer_twin("pump-7", "maker", keep_custody=True),
    operations.hand_over("pump-7", "a", "b", at=5, note="dock 3", photo="a.jpg", photo_version=2),
    operations.hand_over("pump-7", "utility", "maker", **_PART),
    operations.report_custody("pump-7", "maker", "no answer", lost=False),
    operations.approve(12, bytes(32), "lid dented"),
    operations.put_rule("pump-7", operations.rule("custodian", [Permission.WRITE])),
    operations.delete_rule("pump-7", "custodian:operator"),
    operations.put_fleet_rule("Pump", operations.rule("custodian:device", [Permission.READ])),
    operations.delete_fleet_rule("Pump", "custodian"),
]
"""Each operation, field and subject of custody, in each place it can stand."""

_DAY, _ROOT = ("0123456789abcdef" * 2, 20_000), bytes(range(48))
SINCE_PROTOCOL_3 = [
    operations.bind_series("pump-7", ["flow"], ["all", "member:utility"], keep_days=30),
    operations.bind_series("pump-7", ["a/b", "c"], ["member:utility"], replaces=True, reopens=True),
    operations.unshare_series("pump-7", ["flow"], ["member:maker"], expected_version=3),
    operations.erase_series("pump-7", ["flow"], former_owner="plant"),
    operations.set_private_model("Pump", ["member:utility"], keep_days=365),
    operations.set_private_model("Pump", []),
    operations.commit_segment(*_DAY, root=_ROOT, file=bytes(32), hours=6, as_of=9, corrects=True),
    operations.seal_day(*_DAY, number=1, segments=2, digest=bytes(32), root=_ROOT, file=bytes(32)),
    operations.answer_seal(*_DAY, number=1, root=_ROOT, confirms=True),
    operations.bind_series("pump-7", ["flow"], ["custodian", "member:utility"]),
    operations.add_rule(
        definition("ends only with maker protects results writes without a grant derive x = 1")
    ),
    operations.accept_rule("utility/open", 2, grant_writes=True),
    operations.transfer_twin("pump-7", "maker", rules=["maker/cold@1"], grant_writes=True),
    operations.propose(bytes(32), ReleaseSignOffs(MemberName("gone"))),
    *OF_CUSTODY,
]

EVERY_KIND = [
    operations.create_twin(
        "pump-7",
        set={"flow": 13.0, "n": 13},
        desired={"flow": 15.0},
        model="dtmi:x:Pump;1",
        observed_at=-5,
    ),
    operations.create_twin("pump-8"),
    operations.update_twin(
        "pump-7",
        [
            operations.set_property("raw", b"\x00\xff"),
            operations.delete_property("old", Section.DESIRED),
            operations.increment_property("starts", 1),
            operations.increment_property("hours", 0.5),
            operations.set_property("at", Timestamp(7)),
            operations.set_property("odd", {"$x": [None, True]}),
        ],
        expected_version=0,
        observed_at=1_000,
    ),
    operations.relate("pump-7", "feeds", "tank-1", expected_version=2),
    operations.unrelate("pump-7", "feeds", "tank-1", observed_at=0),
    operations.retire_twin("pump-7", successor="pump-8", expected_version=3),
    record(
        "pump-7", batch("flow", [1, 2], [0.5, -0.0]), batch("n", [3], [-4]), batch("s", [5], ["on"])
    ),
    migrate(
        "pump-7",
        "dtmi:maker:Pump;2",
        operations.delete_property("note"),
        properties=["reported/flow"],
        relationships=["feeds/tank-1"],
    ),
    operations.register_model(
        model("dtmi:maker:Pump;1", prop("modes", array(enum("on", "off"))), extends=["dtmi:a:B;1"])
    ),
    operations.send_command("pump-7", "reboot", deadline=5),
    operations.send_command("pump-7", "motor/start", {"rpm": 5.0}, deadline=5, device="utility/gw"),
    operations.answer_command("pump-7", "reboot", 2),
    operations.answer_command("pump-7", "motor/start", 3, [1]),
    operations.answer_command("pump-7", "motor/start", 3, error="jammed"),
    operations.put_content("pump-7", "reported/price", bytes(32), ["member:maker"], observed_at=5),
    operations.share_content("pump-7", "file/a.pdf", add=["member:maker"], remove=["member:a"]),
    operations.erase_content("pump-7", "file/a.pdf", expected_version=3),
    operations.raise_event("pump-7", "overheated"),
    operations.raise_event("pump-7", "motor/stalled", {"rpm": 0.0}),
    operations.put_rule(
        "pump-7",
        operations.rule(
            "member:maker",
            [Permission.READ | Permission.WRITE, Permission.ADMINISTER],
            path="reported/motor",
            effect=Effect.REVOKE,
            expires_at=5,
        ),
        expected_version=3,
    ),
    operations.delete_rule("pump-7", "everyone", path="desired", effect=Effect.REVOKE),
    operations.put_sign_off(
        "pump-7",
        operations.sign_off(
            2, ["member:maker", "identity:utility/admin"], [Permission.TRANSFER], expires_at=9
        ),
    ),
    operations.delete_sign_off("pump-7", path="reported", expected_version=1),
    operations.transfer_twin("pump-7", "maker", expected_version=2),
    operations.admit_identity("utility/gw", bytes(32), Role.DEVICE),
    operations.admit_identity("utility/gw", bytes(32), Role.DEVICE, valid_from=5, valid_until=9),
    operations.admit_identity(
        "utility/deputy", bytes(32), Role.ADMIN, endorsement=KeyEndorsement("admin", bytes(64))
    ),
    operations.add_rule(
        RuleDefinition(name="open", model="Valve", require=Expression(read="reported/open")), 2
    ),
    operations.accept_rule("utility/open", 2),
    operations.disable_rule("utility/open", everywhere=True),
    operations.revoke_identity("utility/gw"),
    operations.rotate_key("utility/gw", bytes(32)),
    operations.propose(bytes(32), AdmitMember(b"join file")),
    operations.propose(bytes(32), RemoveMember(MemberName("maker"))),
    operations.propose(bytes(32), ChangeRules((("admit_member_percent", 60),), (("x", -1),))),
    operations.propose(bytes(32), ChangeProtocol(2, 99)),
    operations.propose(bytes(32), GrantNamespaces(("dtmi:com:example",), "maker")),
    operations.vote(7, bytes(32), approve=True),
    operations.withdraw(7),
    operations.update_node("a-1", peer_address="h:1", add_certificate=(b"der", 5)),
    operations.replace_node("a-1", b"join file"),
    operations.bring_node(b"join file"),
    operations.submit_evidence(b"evidence"),
    *SINCE_PROTOCOL_2,
    *SINCE_PROTOCOL_3,
]
