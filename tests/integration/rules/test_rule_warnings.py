"""Whatever ends a rule, passes it by or keeps it from working warns first, by every way."""

import json
import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.support.cli.user import User
from twinledger.client import Identity, Permission, RuleLacksRight, SyncLedger, connect_sync
from twinledger.client import operations as ops
from twinledger.client.plans.time_checks import TimeChecks
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout
from twinledger.system.warning import LedgerWarning

DAY_US = 86_400 * 10**6
START_US = 20_000 * DAY_US


class World(NamedTuple):
    folder: Path
    utility: SyncLedger
    partner: SyncLedger
    both: list[Identity]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("warnings") / "D"
    create(folder, 2, protocol=1)
    with ExitStack() as stack:
        stack.callback(User().type, "devnet", "down", "--dir", folder)
        User().type("devnet", "up", "--dir", folder, "--detach")
        layout = Layout.load(folder)
        both = [layout.identity(f"{each}/admin") for each in ("utility", "maintenance")]
        ledgers = [connect_sync(profile=layout.profile, identity=each) for each in both]
        utility, partner = map(stack.enter_context, ledgers)
        yield World(folder, utility, partner, both)


def warned(call: Callable[..., object], *arguments: Any, **options: Any) -> str:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", LedgerWarning)
        call(*arguments, **options)
    return "\n".join(str(each.message) for each in caught)


def model(name: str, **more: str) -> dict[str, Any]:
    ids = {"@context": "dtmi:dtdl:context;3", "@id": f"dtmi:utility:{name}"}
    return {**ids, "@type": "Interface", **more}


def test_a_rule_that_leaves_out_a_version_is_named_until_it_has_a_copy(world: World):
    ledger, old, new = world.utility, "dtmi:utility:Boiler;1", "dtmi:utility:Boiler;2"
    ledger.models.add(model("Boiler;1"))
    ledger.rules.add(f'rule cap for model "{old}" require true', accept=True)
    ledger.twins.create("boiler-1", model=old)
    for dry_run in (True, False):
        assert f"versions: {new};" in warned(ledger.models.add, model("Boiler;2"), dry_run=dry_run)
    assert "utility/cap@1" in warned(ledger.twins.create, "boiler-2", model=new)
    assert new in ledger.rules.pitfalls("cap@1")[0]
    ending = "The migration ends the rule utility/cap@1"
    assert ending in warned(ledger.twins.migrate, "boiler-1", new, dry_run=True)
    ledger.catch_up()
    migrate = ("twin", "migrate", "boiler-1", new, "--dry-run", "--devnet", world.folder)
    assert f"Warning: {ending}" in User().type(*migrate)
    successor = f'rule cap for model "{new}" require true'
    assert "ends utility/cap@1" in warned(ledger.rules.add, successor, accept=True, dry_run=True)
    ledger.rules.add(successor.replace("cap", "cap-2"), accept=True)
    assert not warned(ledger.twins.migrate, "boiler-1", new)
    subtype = model("Kettle;1", extends=old)
    assert "versions: dtmi:utility:Kettle;1;" in warned(ledger.models.add, subtype)


def test_a_sale_names_the_rule_that_ends_by_every_way(world: World, tmp_path: Path):
    ledger = world.utility
    ledger.rules.add('rule sold for model "Pack" require true', accept=True)
    sales = [ops.transfer_twin(f"pack-{n}", "maintenance") for n in range(4)]
    ledger.submit(*(ops.create_twin(f"pack-{n}", model="Pack") for n in range(4)))
    ending = "The transfer ends the rule utility/sold@1"
    with pytest.raises(LedgerWarning, match=ending):  # so nothing is sent
        ledger.access.transfer("pack-0", "maintenance", authors=world.both)
    assert ending in warned(ledger.simulate, sales[0], co_authors=["maintenance/admin"])
    assert ending in warned(ledger.submit, sales[0], authors=world.both)
    assert ending in warned(ledger.send, ledger.sign(sales[1], authors=world.both))
    assert ending in warned(list, ledger.submit_many([ledger.sign(sales[2], authors=world.both)]))
    ledger.catch_up()
    file, key = tmp_path / "sale.jsonl", world.folder / "keys" / "maintenance.admin.key"
    file.write_text(
        json.dumps({"operation": "transfer", "twin": "pack-3", "new_owner": "maintenance"})
    )
    assert ending in User().type("tx", "submit", file, "--also-sign", key, "--devnet", world.folder)


def test_a_missing_right_is_named_on_accepting_buying_and_rejecting(world: World):
    ledger, lack = world.utility, "lacks the permission read at reported/soh of"
    world.partner.rules.add('rule plausible for model "Cell" require reported.soh <= 100')
    world.partner.twins.create("cell-2", model="Cell", set={"soh": 1})
    ledger.catch_up()
    ledger.twins.create("cell-1", model="Cell")
    assert f"{lack} cell-1" in warned(ledger.rules.accept, "maintenance/plausible@1")
    with pytest.raises(RuleLacksRight, match="grant cell-1 member:maintenance:operator read"):
        ledger.twins.update("cell-1", set={"soh": 99})
    creation = ops.create_twin("cell-3", model="Cell", set={"soh": 99})
    with pytest.raises(RuleLacksRight, match="transaction that creates it"):
        ledger.submit(creation)
    right = ops.rule("member:maintenance:operator", [Permission.READ])
    ledger.submit(creation, ops.put_access_rule("cell-3", right))
    ledger.access.grant("cell-1", "member:maintenance:operator", [Permission.READ])
    ledger.twins.update("cell-1", set={"soh": 99})
    assert f"{lack} cell-1" in warned(ledger.access.drop, "cell-1", "member:maintenance:operator")
    sale, signers = ops.transfer_twin("cell-2", "utility"), ["maintenance/admin"]
    assert f"{lack} cell-2" in warned(ledger.simulate, sale, co_authors=signers)
    grant = ops.put_access_rule("cell-2", ops.rule("member:maintenance", [Permission.READ]))
    text = warned(ledger.simulate, sale, grant, co_authors=signers)
    assert "starts the rule maintenance/plausible@1" in text
    assert lack not in text


def test_an_action_that_cannot_reach_its_target_warns_before_and_after(world: World):
    ledger = world.utility
    ledger.submit(ops.create_twin("lot", model="Lot"), ops.create_twin("a"), ops.create_twin("b"))
    ledger.submit(ops.relate("lot", "includes", "a"), ops.relate("lot", "includes", "b"))
    rule = (
        'rule recall for model "Lot" when reported.recalled then set defective = true on includes'
    )
    assert "has several includes" in warned(ledger.rules.add, rule, accept=True)
    failure = "utility/recall@1 failed on lot (NO_RELATED_TWIN"
    assert failure in warned(ledger.twins.update, "lot", set={"recalled": True})
    ledger.twins.unrelate("lot", "includes", "b")
    text = warned(ledger.access.transfer, "a", "maintenance", authors=world.both)
    assert "utility/recall@1 lacks the permission write at reported/defective of a" in text


def test_samples_that_a_require_misses_warn_without_a_read_for_each_call(
    world: World, monkeypatch: pytest.MonkeyPatch
):
    ledger = world.utility

    def record(*days: int) -> str:
        samples = [(START_US + day * DAY_US, 50.0) for day in days]
        return warned(ledger.twins.record, "tank", {"level": samples})

    ledger.twins.create("tank")
    rule = 'rule floor for twin "tank" require telemetry.level > 20'
    assert "a backdated sample" in warned(ledger.rules.add, rule, accept=True)
    assert not record(5)
    assert "These samples are older" in record(1)
    monkeypatch.setattr(TimeChecks, "_needs_read", lambda *_: False)  # these times are old
    for read in ("twin", "rule_page"):
        monkeypatch.setattr(PlainReads, read, None)
    assert not record(6)
    assert "other samples of level are recorded unchecked" in record(7, 8)
    assert "These samples are older" in record(2)


def test_a_private_value_names_the_rules_that_do_not_see_it(world: World):
    ledger, rule = (
        world.utility,
        'rule {} for model "Bike" require !has(reported.torque) || reported.torque < 80',
    )
    ledger.submit(ops.create_twin("bike", model="Bike"), ops.create_twin("cart"))
    ledger.rules.add(rule.format("torque"), accept=True)
    assert not warned(ledger.content.set, "cart", {"torque": 500})
    assert not warned(ledger.content.set, "bike", {"price": 500})
    text = warned(ledger.content.set, "bike", {"torque": 500})
    assert "utility/torque@1 does not see private values" in text
    text = warned(ledger.rules.add, rule.format("later"), accept=True)
    assert "does not see reported/torque of bike, which is private" in text


def test_retiring_a_target_or_adding_a_second_names_the_rule_that_fails(world: World):
    ledger = world.utility
    ledger.submit(*(ops.create_twin(each, model="Frame") for each in ("frame", "old", "new")))
    rule = 'rule bent for twin "frame" when reported.bent then set bent = true on fork'
    ledger.rules.add(rule, accept=True)
    assert not warned(ledger.twins.relate, "frame", "fork", "old")
    second, retirement = ops.relate("frame", "fork", "new"), ops.retire_twin("old")
    for operation in (second, retirement):
        text = warned(ledger.simulate, operation)
        assert "utility/bent@1 will fail whenever it fires on frame" in text
    assert not warned(ledger.submit, ops.unrelate("frame", "fork", "old"), second, retirement)


def test_a_warning_after_the_effect_is_never_raised(world: World):
    ledger = world.utility
    ledger.twins.create("bell")
    ledger.rules.add(
        'rule ring for twin "bell" when reported.n > 0 then set x = 1 on none', accept=True
    )
    with warnings.catch_warnings(record=True, action="error", category=LedgerWarning) as caught:
        with pytest.raises(LedgerWarning, match="would fail"):
            ledger.simulate(ops.update_twin("bell", set={"n": 1}))
        assert ledger.twins.update("bell", set={"n": 1}).committed
    assert ["utility/ring@1 failed on bell" in str(each.message) for each in caught] == [True]
