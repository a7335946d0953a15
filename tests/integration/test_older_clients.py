"""A node refuses an older client exactly the answers that need a newer protocol.

The client is today's, naming an older protocol. ``releases/test_protocol_2.py`` has the real one.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

import pytest

from tests.support.execution.contracts import ruled
from tests.support.execution.new_kinds import HOUR_US, leaving_every_new_kind
from tests.support.nodes.single_node import SingleNode
from twinledger.client import (
    Cursor,
    Identity,
    LedgerError,
    Permission,
    Profile,
    Role,
    connect,
    connect_sync,
    operations,
    proofs,
)
from twinledger.core.ledger.read_token import PROTOCOL_METADATA_KEY
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.server.services.before_protocol_3 import check_snapshot
from twinledger.system.warning import redirected
from twinledger.testing import TestLedger

HOUR = (HOUR_US, HOUR_US + 3_600_000_000)
NEW_ANSWERS: dict[str, Callable[[Any], object]] = {
    "corrected totals": lambda ledger: ledger.twins.totals("new", "soh", *HOUR),
    "a history with a correction": lambda ledger: [*ledger.twins.history("new")],
    "a relationship with properties": lambda ledger: ledger.twins.get("linking"),
    "access under a fleet rule": lambda ledger: ledger.access.explain("linking"),
    "the policy under a fleet rule": lambda ledger: ledger.access.policy("linking"),
    "a rule of the second edition": lambda ledger: ledger.rules.get("utility/recall"),
    "a block with an approval": lambda ledger: ledger.block(ledger.head().height),
}


@pytest.fixture(scope="module")
def options(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    with SingleNode(tmp_path_factory.mktemp("older")) as node:
        admin = Identity(node.admin.identity, node.key)
        options = {"profile": Profile.of_genesis(node.genesis), "identity": admin}

        async def fill() -> None:
            async with connect(**options) as ledger:
                await vote_for_newest([ledger])
                await ledger.submit(operations.create_twin("plain"))
                await ledger.submit(operations.record("plain", {"soh": [(HOUR_US, 7)]}))
                for operation in leaving_every_new_kind():
                    with redirected(lambda _: None):  # a migration under a rule with terms warns
                        await ledger.submit(operation, certified=True)

        asyncio.run(fill())
        yield options


def naming(
    protocol: str, monkeypatch: pytest.MonkeyPatch, **options: Any
) -> AbstractContextManager[Any]:
    entry = (PROTOCOL_METADATA_KEY, protocol)
    monkeypatch.setattr("twinledger.client.connection.read_tokens._PROTOCOL", entry)
    return connect_sync(**options)


@pytest.mark.parametrize("verify", [True, False])
def test_it_reads_a_twin_that_uses_nothing_new(options, monkeypatch, verify: bool):
    with naming("1", monkeypatch, verify=verify, **options) as ledger:
        assert ledger.twins.totals("plain", "soh", *HOUR).sum == 7
        assert [each.version for each in ledger.twins.history("plain")] == [1, 2]
        assert ledger.twins.get("plain").version == 2


@pytest.mark.parametrize("verify", [True, False])
@pytest.mark.parametrize("question", NEW_ANSWERS)
def test_it_is_told_to_upgrade_for_what_a_newer_client_gets(
    options, monkeypatch, question: str, verify: bool
):
    with naming("3", monkeypatch, verify=verify, **options) as ledger:
        assert NEW_ANSWERS[question](ledger)
    with (
        naming("1", monkeypatch, verify=verify, **options) as ledger,
        pytest.raises(LedgerError, match=r"PROTOCOL_UNKNOWN.*upgrade this client"),
    ):
        NEW_ANSWERS[question](ledger)


def test_a_protocol_that_is_no_number_is_refused(options, monkeypatch):
    with pytest.raises(LedgerError, match="such as 2"), naming("two", monkeypatch, **options):
        pass


@pytest.fixture(scope="module")
def with_private_series() -> Iterator[TestLedger]:
    with TestLedger(["utility"], protocol=3) as net, redirected(lambda _: None):
        net.admit("utility/meter", Role.DEVICE)
        ledger, samples = net.client(), [(HOUR_US, 7)]
        ledger.twins.create("patient")
        ledger.twins.record("patient", {"heart/pulse": samples, "battery": samples})
        ledger.access.revoke(
            "patient", "identity:utility/meter", Permission.READ, path="telemetry/heart"
        )
        bind = operations.bind_series("patient", ["heart/pulse"], ["member:utility"])
        ledger.submit(bind, certified=True)
        yield net


@pytest.mark.parametrize("verify", [True, False])
@pytest.mark.parametrize("protocol", ["1", "2"])
def test_it_gets_no_stale_figure_of_a_private_series(
    with_private_series: TestLedger, monkeypatch, protocol: str, verify: bool
):
    options = {
        "profile": with_private_series.profile_file(),
        "identity": with_private_series.identity(),
    }
    with naming(protocol, monkeypatch, verify=verify, **options) as ledger:
        assert ledger.prove(proofs.totals("patient", "battery", *HOUR))
        assert ledger.block(3)
        twin = ledger.twins.get("patient")
        assert (twin.partial, twin.latest) == (True, {"battery": 7})
        *_, revoked, bound = ledger.twins.history("patient")
        assert (revoked.withheld, bound.withheld, bound.kind) == (False, True, None)
        for read in (
            lambda: ledger.prove(proofs.twin("patient")),
            lambda: ledger.twins.totals("patient", "heart/pulse", *HOUR),
            lambda: ledger.prove(proofs.state([b"totals/patient/heart/pulse/2026-03"])),
            lambda: ledger.block(ledger.head().height),
        ):
            with pytest.raises(LedgerError, match=r"needs protocol 3.*upgrade this client"):
                read()


def test_a_refusal_names_no_hidden_series(with_private_series: TestLedger, monkeypatch):
    profile = with_private_series.profile_file()
    meter = with_private_series.identity("utility/meter")
    with naming("2", monkeypatch, profile=profile, identity=meter) as ledger:
        assert [each.name for each in ledger.twins.get("patient").series] == ["battery"]


def test_its_watch_gets_a_withheld_update_for_private_samples_of_its_twins(
    with_private_series: TestLedger, monkeypatch
):
    net, writer = with_private_series, with_private_series.client()
    after = Cursor(writer.twins.create("pump").height, 0)
    writer.twins.record("patient", {"heart/pulse": [(HOUR_US, 8)]})
    writer.twins.create("pump-2")
    writer.twins.create("patient-2")
    with naming("2", monkeypatch, profile=net.profile_file(), identity=net.identity()) as ledger:
        assert next(iter(ledger.watch(prefix="pump", after=after))).twin_id == "pump-2"
        notice = next(iter(ledger.watch(prefix="pat", after=after)))
        assert (notice.twin_id, notice.version, notice.withheld) == ("patient", 0, True)
    monkeypatch.undo()
    writer.submit(operations.bind_series("patient-2", ["x"], ["member:utility"]), certified=True)


def test_it_cannot_erase_everything_while_a_private_series_would_stay(
    with_private_series: TestLedger, monkeypatch
):
    net, owner, ours = with_private_series, with_private_series.client(), ["member:utility"]
    owner.submit(
        operations.create_twin("bed"),
        operations.bind_series("bed", ["pulse"], ours),
        *(operations.put_content("bed", f"reported/{it}", bytes(32), ours) for it in "ab"),
    )

    def erase(**what: Any) -> None:
        who = {"profile": net.profile_file(), "identity": net.identity()}
        with monkeypatch.context() as patched, naming("2", patched, **who) as ledger:
            ledger.content.erase("bed", **what)

    erase(name="a")
    with pytest.raises(LedgerError, match=r"private series pulse.*upgrade this client"):
        erase(everything=True)
    owner.submit(operations.erase_series("bed", ["pulse"]))
    erase(everything=True)


@pytest.fixture(scope="module")
def with_custodian(with_private_series: TestLedger) -> TestLedger:
    ledger = with_private_series.client()
    ledger.twins.create("door")
    ledger.twins.create("crate", model="crate")
    ledger.access.grant("door", "custodian", [Permission.WRITE], path="reported/open")
    rule = operations.rule("custodian", [Permission.WRITE], path="reported/open")
    ledger.submit(operations.put_fleet_rule("crate", rule), certified=True)
    return with_private_series


@pytest.mark.parametrize("twin", ["door", "crate"])
def test_it_never_has_to_parse_a_rule_for_the_custodian(with_custodian, monkeypatch, twin: str):
    def older(**options: Any):
        files = {"profile": with_custodian.profile_file(), "identity": with_custodian.identity()}
        return naming("2", monkeypatch, **files, **options)

    def proof(twin_id: str):
        keys = [f"twin/{twin_id}", f"policy/{twin_id}", "fleet/utility"]
        with older() as ledger:
            return ledger.prove(proofs.state([each.encode() for each in keys]))

    assert proof("patient")
    with pytest.raises(LedgerError, match=r"PROTOCOL_UNKNOWN.*custodian"):
        proof(twin)
    with older() as ledger:
        assert [*ledger.twins.history(twin)][-1].withheld == (twin == "door")
    with older(verify=False) as ledger:
        policy = ledger.access.policy(twin)
        assert (policy.partial, policy.rules, policy.fleet_rules) == (True, (), ())
        decisions = ledger.access.explain(twin, "reported/open").decisions
        (write,) = [each for each in decisions if each.permission is Permission.WRITE]
        assert (write.allowed, write.rule.subject.text) == (True, "member:utility")
        with pytest.raises(LedgerError, match=r"PROTOCOL_UNKNOWN.*custodian"):
            ledger.access.fleet_rules()


@pytest.mark.parametrize("put", [operations.put_rule, operations.put_fleet_rule])
def test_an_older_mirror_does_not_start_from_a_rule_for_the_custodian(put):
    chain = ruled(protocol=3)
    chain.submit(put("pump", operations.rule("everyone", [Permission.READ], path="file/custodian")))
    check_snapshot(chain.state)
    chain.submit(put("pump", operations.rule("custodian", [Permission.READ])))
    with pytest.raises(LedgerError, match=r"PROTOCOL_UNKNOWN.*custodian"):
        check_snapshot(chain.state)
