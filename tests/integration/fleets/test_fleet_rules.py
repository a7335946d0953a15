"""An owner's access rules for all its twins of a model, and the permission to correct."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli.user import User
from tests.support.ledger.refusals import refused
from tests.support.nodes.previewing import BIG_PACK, PACK, Site
from twinledger.client import (
    Code,
    Cursor,
    FleetRule,
    Identity,
    Permission,
    Role,
    SyncLedger,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.system.warning import redirected

DEVICES = "member:utility:device"
NO_PRICE = ("access", "revoke", "--model", PACK, DEVICES, "read", "--path", "reported/price")


@pytest.fixture(autouse=True)
def without_fleet_rules(ledger: SyncLedger) -> Iterator[None]:
    yield
    ledger.linearize()
    with redirected(lambda _: None):
        for each in ledger.access.fleet_rules():
            subject = each.subject.text
            ledger.access.drop_fleet(each.model, subject, path=each.path, effect=each.effect)


def test_a_fleet_rule_covers_a_later_twin_of_a_subtype_until_it_is_dropped(
    site: Site, ledger: SyncLedger
):
    assert "any version or subtype" in site.type(*NO_PRICE, "--dry-run")
    output = site.type(*NO_PRICE)
    assert "any version or subtype of dtmi:utility:Pack that" in output
    assert "hide nothing from a member that runs a node" in output
    ledger.twins.create("big-1", model=BIG_PACK, set={"price": 9})
    line = f"fleet right for dtmi:utility:Pack: {DEVICES} may not read at and below reported/price"
    for trust in ((), ("--unverified",)):
        assert line in site.type("access", "list", "big-1", *trust)
        assert line in site.type("access", "list", "--model", BIG_PACK, *trust)
        assert line in site.type(
            "access", "explain", site.device.name, "big-1", "reported/price", *trust
        )
    with site.sync(site.device) as device:
        device.linearize()
        assert device.twins.get("big-1").reported == {}
        assert isinstance(
            device.access.explain("big-1", "reported/price").decisions[0].rule, FleetRule
        )
        drop = ("--effect", "revoke", "--path", "reported/price")
        site.type("access", "drop", DEVICES, "--model", "dtmi:utility:Pack", *drop)
        device.linearize()
        assert device.twins.get("big-1").reported == {"price": 9}
    assert "fleet_rules" not in json.loads(site.type("access", "list", "big-1", "--json"))


def test_a_watcher_gets_nothing_more_once_its_fleet_grant_is_dropped(
    site: Site, ledger: SyncLedger
):
    for twin_id, model in (("w-1", PACK), ("w-2", "")):
        ledger.twins.create(twin_id, model=model)
    ledger.access.revoke("w-1", DEVICES, [Permission.READ])
    ledger.access.grant_fleet(PACK, DEVICES, [Permission.READ], path="reported")
    start = ledger.twins.get("w-2").version
    with site.sync(site.device) as device:
        cursor = Cursor(device.linearize(), 0)
        ledger.twins.update("w-1", set={"price": 1})
        updates = iter(device.watch(prefix="w-", after=cursor))
        assert next(updates).twin_id == "w-1"
        ledger.access.drop_fleet(PACK, DEVICES, path="reported")
        ledger.twins.update("w-1", set={"price": 2})
        ledger.twins.update("w-2", set={"price": 3})
        update = next(updates)
        assert (update.twin_id, update.version) == ("w-2", start + 1)


def test_an_unused_label_and_other_mistakes_are_pointed_out(site: Site):
    output = site.type("access", "grant", "--model", "Pak", DEVICES, "read")
    assert "No twin of utility has the free label Pak" in output
    site.fail("MODEL_NOT_FOUND", "access", "grant", "--model", "dtmi:utility:X;1", DEVICES, "read")
    site.fail("name no TWIN", "access", "grant", "w-1", "--model", PACK, DEVICES, "read")
    site.fail("MEMBER_NOT_FOUND", "access", "list", "--model", PACK, "--owner", "nobody")


def test_a_sign_off_for_administer_says_which_fleet_rules_it_switches_off(
    site: Site, ledger: SyncLedger
):
    ledger.twins.create("guarded", model=PACK)
    site.type(*NO_PRICE)
    words = f"a fleet right of utility for guarded: {DEVICES} may not read at and below reported/"
    output = site.type("access", "sign-off", "guarded", 1, "member:utility", "--for", "administer")
    assert f"The sign-off ends {words}" in output
    ledger.linearize()
    assert ledger.access.policy("guarded").fleet_rules == ()
    assert f"The end of the sign-off starts {words}" in site.type("access", "lift", "guarded")


def test_a_rule_that_may_not_read_a_fleet_is_granted_that_once_as_advised(
    site: Site, ledger: SyncLedger
):
    staff = "member:utility:operator"
    ledger.twins.create("ruled", model=BIG_PACK)
    site.type("access", "revoke", "--model", PACK, staff, "read")
    text = f'rule plausible for model "{BIG_PACK}" edition 1 require telemetry.soh <= 100'
    rule = site.file("rule", text)
    output = site.type("rule", "add", rule, "--accept")
    assert "lacks the permission" not in output
    site.fail("RULE_VIOLATED", "twin", "record", "ruled", "soh", 99)
    User().follow(Step.GRANT_FLEET, output)
    site.type("twin", "record", "ruled", "soh", 99)
    output = site.type("access", "drop", "--model", BIG_PACK, staff, "--path", "telemetry/soh")
    assert "utility/plausible@1 lacks the permission read at telemetry/soh of ruled" in output


def test_an_explanation_names_the_permission_to_correct(site: Site, ledger: SyncLedger):
    ledger.twins.create("old", model=PACK)
    ledger.access.grant_fleet(PACK, "everyone", [Permission.WRITE, Permission.CORRECT])
    for trust in ((), ("--unverified",)):
        assert "\ncorrect  " in site.type("access", "explain", "utility/admin", "old", *trust)


def test_a_table_counts_fleet_rules_and_the_twins_that_they_protect(
    site: Site, ledger: SyncLedger, tmp_path: Path
):
    ledger.twins.create("exported", model=PACK)
    site.type(*NO_PRICE)
    output = site.type("export", tmp_path / "all.csv", "--prefix", "exported")
    assert "fleet rights of the twins' owners: 1" in output
    assert "twins whose rights restrict reading: 1" in output


def test_under_protocol_1_all_permissions_are_the_six_of_that_version(old_site: Site):
    operator = Identity.generate("utility/operator")
    with old_site.sync() as ledger:
        ledger.identities.admit(operator.name, operator.public_key, Role.OPERATOR)
        ledger.twins.create("pack", model=PACK)
        for everything in ([~Permission(0)], [*Permission]):
            ledger.access.grant("pack", "member:utility", everything)
            assert ledger.access.policy("pack").rules[0].permissions == 63
        with refused(Code.PROTOCOL_TOO_OLD):
            ledger.access.grant("pack", "everyone", [Permission.CORRECT])
        assert ledger.access.fleet_rules() == ()
    with old_site.sync(operator) as ledger:
        ledger.linearize()
        assert len(ledger.access.explain("pack").decisions) == 6
    for trust in ((), ("--unverified",)):
        assert "correct" not in old_site.type("access", "explain", operator.name, "pack", *trust)
    old_site.fail("PROTOCOL_TOO_OLD", *NO_PRICE)


@pytest.mark.full
def test_a_transfer_ends_the_sellers_fleet_rules_and_starts_the_buyers(tmp_path: Path):
    user, at = User(), ("--devnet", tmp_path)
    user.type("devnet", "up", "--nodes", 3, "--dir", tmp_path, "--detach", "--no-mirror")
    try:
        buyer = ("--as", "maintenance/admin")
        user.type("twin", "create", "pack-7", "--model", "Pack", *at)
        user.type("access", "grant", "--model", "Pack", "everyone:device", "read", *at)
        user.type("access", "grant", "--model", "Pack", "member:utility", "write", *at, *buyer)
        key = tmp_path / "keys" / "maintenance.admin.key"
        output = user.type("access", "transfer", "pack-7", "maintenance", "--also-sign", key, *at)
        assert "ends a fleet right of utility for pack-7: everyone:device may read" in output
        assert "starts a fleet right of maintenance for pack-7: member:utility may write" in output
        output = user.type("access", "list", "pack-7", *at)
        assert "member:utility may write" in output
        assert "everyone:device" not in output
    finally:
        user.type("devnet", "down", "--dir", tmp_path)
