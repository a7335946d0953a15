"""Rules are checked, added, accepted, read and disabled through the SDK and the command line.

The test with two members is in next_steps/test_clients_steps.py, which has such a devnet.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.rules.machine import MACHINE, write_files
from tests.support.cli.user import User
from tests.support.ledger.refusals import refused
from tests.support.mirror.followed import node_in
from twinledger.client import (
    Code,
    Identity,
    InvalidRule,
    Permission,
    RecordingError,
    Role,
    SyncLedger,
    connect_sync,
)
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.server.services import consortium_service
from twinledger.system.warning import LedgerWarning

START_US = 1_577_865_600_000_000


@dataclass(frozen=True)
class World:
    folder: Path
    ledger: SyncLedger

    @property
    def profile(self) -> Path:
        return self.folder / "profile.toml"

    def type(self, *words: object) -> str:
        return User().type(*words, "--profile", self.profile)

    def fail(self, text: str, *words: object) -> str:
        return User().fail(text, *words, "--profile", self.profile)

    def file(self, text: str) -> Path:
        (self.folder / "a rule").write_text(text)
        return self.folder / "a rule"

    def acceptors(self, name: str) -> dict[int, tuple[str, ...]]:
        self.ledger.catch_up()
        return {each.version: each.accepted_by for each in self.ledger.rules.list(name)}


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("rules")
    with node_in(folder) as node:
        admin = Identity(node.admin.identity, node.key)
        with connect_sync(profile=folder / "profile.toml", identity=admin) as ledger:
            ledger.models.add(write_files(folder)[0])
            yield World(folder, ledger)


def limit(name: str, speed: int) -> str:
    return f'rule {name} for model "{name}" require reported.speed < {speed}'


def test_the_advice_leads_from_a_file_to_work_orders(world: World):
    user, file = User(), world.folder / "service.rule"
    world.ledger.twins.create("machine-1", model=MACHINE)
    output = world.type("rule", "check", file)
    assert "when telemetry.temperature < 40" in output
    output = user.follow(Step.ACCEPT_RULE, user.follow(Step.ADD_RULE, output))
    assert "read telemetry/temperature\n  create a twin of the model WorkOrder" in output
    assert "Warning" not in output

    readings = world.folder / "readings.csv"
    readings.write_text("2020-01-01 08:00,39\n2020-01-01 08:05,80\n")
    record = ("twin", "record", "machine-1", "temperature", "--csv", readings, "--zone", "UTC")
    assert "utility/service@1 sees only the latest sample" in world.type(*record)
    days = ("02 08:00,38", "02 08:05,80", "02 08:10,37", "03 09:00,80", "03 09:05,36")
    readings.write_text("".join(f"2020-01-{each}\n" for each in days))
    output = world.type(*record, "--one-by-one")
    assert "utility/service@1 fired 2 times." in output
    assert "Warning" not in output
    world.ledger.catch_up()
    orders = world.ledger.twins.list(model="WorkOrder")
    assert sorted((each.reported["reading"] for each in orders), key=str) == [36.0, 38.0]


def test_the_same_rule_is_added_once_and_another_is_the_next_version(world: World):
    rules = world.ledger.rules
    assert rules.add(limit("again", 1), accept=True, dry_run=True).added
    assert world.acceptors("again") == {}
    first = rules.add(limit("again", 1))
    same = rules.add(f"// a comment\n{limit('again', 1)}")
    assert (first.id, same.id, same.added, same.receipt) == (*["utility/again@1"] * 2, False, None)
    assert not rules.add(limit("again", 1), accept=True).added
    assert rules.add(limit("again", 2)).id == "utility/again@2"
    assert world.acceptors("again") == {2: (), 1: ("utility",)}
    rules.disable("again", everywhere=True)
    assert rules.get("again@1").disabled
    assert rules.add(limit("again", 2)).id == "utility/again@3"
    assert world.acceptors("again") == {3: ()}


def test_no_version_is_accepted_that_the_user_has_not_named(world: World):
    for speed in (1, 2):
        world.ledger.rules.add(limit("unseen", speed))
    with refused(Code.BAD_REQUEST, "name the version"):
        world.ledger.rules.accept("unseen")
    output = world.fail("has 2 versions", "rule", "accept", "unseen")
    assert "reported.speed < 2" in User().follow(Step.SHOW_RULE, output)
    assert "reported.speed < 1" in world.type("rule", "accept", "unseen@1", "--dry-run")
    assert world.acceptors("unseen") == {2: ()}
    assert "owns no active twin" in world.type("rule", "accept", "unseen@1")
    world.type("rule", "disable", "unseen", "--dry-run")
    assert world.acceptors("unseen") == {2: (), 1: ("utility",)}
    world.type("rule", "disable", "unseen")
    assert world.acceptors("unseen") == {2: ()}
    output = world.fail("UNKNOWN_RULE", "rule", "show", "unseen@3")
    assert "utility/unseen@2" in User().follow(Step.LIST_RULES, output)


def test_a_faulty_rule_is_explained_alike_with_and_without_a_ledger(world: World):
    file = world.file(f'rule faulty\nfor model "{MACHINE}"\nrequire sped < 5')
    output = world.fail(f"{file}:3:9: ", "rule", "add", file)
    offline = ("rule", "check", file, "--models", world.folder / "machine.json")
    assert User().fail("did you mean", *offline) == output
    assert json.loads(User().attempt(*offline, "--json").stdout)["problems"][0]["line"] == 3
    User().fail(f"has the model {MACHINE}", "rule", "check", file, "--offline")
    with pytest.raises(InvalidRule):
        world.ledger.rules.add(file)
    assert world.acceptors("faulty") == {}


def test_without_a_model_a_bare_name_means_the_series_that_the_twins_have(world: World):
    world.ledger.twins.create("plain-1", model="Plain", set={"top": 2})
    world.ledger.twins.record("plain-1", {"level": [(START_US, 1.0)]})
    for scope in ('twin "plain-1"', 'model "Plain"'):
        definition = world.ledger.rules.check(f"rule r for {scope} require level < top").definition
        paths = [each.read for each in definition.require.arguments]
        assert paths == ["telemetry/level", "reported/top"]


def test_a_right_is_missing_where_it_is_revoked_or_needs_a_sign_off(world: World):
    ledger = world.ledger
    for twin_id in ("guarded-1", "valve-1"):
        ledger.twins.create(twin_id)
    ledger.twins.relate("guarded-1", "feeds", "valve-1")
    ledger.access.revoke("guarded-1", "everyone:operator", [Permission.READ], path="reported/a")
    ledger.access.sign_off("valve-1", 1, ["member:utility"], [Permission.WRITE], path="desired")
    text = 'rule r for twin "guarded-1" when reported.a > reported.b'
    text += " then set desired.open = false on feeds raise hot"
    rights = ledger.rules.rights("r@1", ledger.rules.check(text).definition)
    assert [(each.twin_id, each.path, each.sign_off) for each in rights.missing] == [
        ("guarded-1", "reported/a", False),
        ("valve-1", "desired/open", True),
    ]
    ledger.access.revoke("guarded-1", "everyone:operator", [Permission.READ], path="relationship")
    rights = ledger.rules.rights("r@1", ledger.rules.check(text).definition)
    assert ("guarded-1", "relationship/feeds") in [(e.twin_id, e.path) for e in rights.missing]


def test_a_batcher_loses_only_the_sample_that_a_rule_rejects(world: World):
    world.ledger.twins.create("tank-1")
    text = 'rule full for twin "tank-1" require telemetry.level < 10'
    with pytest.warns(LedgerWarning, match="only the latest sample"):
        world.ledger.rules.add(text, accept=True)
    with (
        pytest.warns(LedgerWarning, match="recorded unchecked"),
        pytest.raises(RecordingError) as raised,
        world.ledger.twins.batcher() as batcher,
    ):
        batcher.record("tank-1", {"level": [*enumerate((1.0, 2.0, 11.0), START_US)]})
    (lost,) = raised.value.unrecorded
    assert (lost.error.code, lost.samples.values) == (Code.RULE_VIOLATED, [11.0])


def test_a_device_reads_every_page_of_rules_with_or_without_proofs(
    world: World, monkeypatch: pytest.MonkeyPatch
):
    world.ledger.rules.add(limit("page-a", 1), accept=True)
    for name in ("page-b", "page-c"):
        world.ledger.rules.add(limit(name, 1))
    device = Identity.generate("utility/gateway")
    world.ledger.identities.admit(device.name, device.public_key, Role.DEVICE)
    truth = list(world.ledger.rules.list())
    assert len(truth) >= 3
    monkeypatch.setattr(consortium_service, "_PAGE_BYTES", 600)
    for verify in (True, False):
        with connect_sync(profile=world.profile, identity=device, verify=verify) as ledger:
            assert list(ledger.rules.list()) == truth
            with refused(Code.UNKNOWN_RULE):
                ledger.rules.get("page")


def test_a_member_without_such_twins_is_not_advised_to_accept_its_own_offer(world: World):
    assert "--profile THEIR_PROFILE" in world.type("rule", "add", world.file(limit("offer", 1)))


def test_recording_says_why_a_rule_failed(world: World):
    world.ledger.twins.create("meter-1")
    rule = 'rule share for twin "meter-1" derive share = 6 / telemetry.count'
    world.ledger.rules.add(rule, accept=True)
    output = world.type("twin", "record", "meter-1", "count", 0)
    assert "utility/share@1 failed 1 time (RULE_ERROR: division by zero)." in output
