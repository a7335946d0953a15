"""Under protocol 3, a release's programs do what needs nothing new, and are refused the rest."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.cli.user import until
from tests.support.releases.programs import ROOT, Program, program
from twinledger.client import Permission, Role, proofs
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import (
    ChangeProtocol,
    ChangeRules,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.system.warning import redirected
from twinledger.testing import TestLedger

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]

MARCH = "--from 2026-03-01T00:00Z --to 2026-03-02T00:00Z"
BOTH_READS = pytest.mark.parametrize("how", ["", "--unverified"])
BEFORE_1_2_0 = pytest.mark.parametrize("release", ["1.0.0", "1.1.0"], indirect=True)
OF_1_1_0 = pytest.mark.parametrize("release", ["1.1.0"], indirect=True)


class Site(NamedTuple):
    net: TestLedger
    old: Program
    folder: Path

    def attempt(self, line: str, *identity: str) -> tuple[int, str]:
        profile = self.net.profile_file(*identity)
        code, *texts = self.old.call("command", f"{line} --profile {profile}")
        return code, "".join(texts)

    def run(self, *lines: str) -> str:
        for line in lines:
            code, output = self.attempt(line)
            assert code == 0, (line, output)
        return output

    def bind(self, *series: str) -> int:
        with redirected(lambda _: None):
            bind = op.bind_series("patient", series, ["member:utility"])
            return self.net.client().submit(bind, certified=True).height


@pytest.fixture(scope="module")
def site(release, tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("voted")
    with TestLedger(["utility"], protocol=1) as net, program(release, folder) as old:
        plan = net.client().consortium().plan(ChangeProtocol(3, net.client().linearize() + 2))
        net.client().submit(op.propose(plan.ground, plan.change), certified=True)
        site = Site(net, old, folder)
        (folder / "a.csv").write_text("2026-03-01T08:00Z,20\n")
        site.run("twin create plain a=1", "twin create patient a=1")
        series = ("plain pulse", "patient pulse", "patient battery")
        site.run(*(f"twin record {each} --csv a.csv" for each in series))
        plan = net.client().consortium().plan(ChangeRules((), (("daily_bytes", 1 << 30),)))
        net.client().submit(op.propose(plan.ground, plan.change))
        site.bind("pulse", "sugar")
        yield site


@BOTH_READS
def test_a_released_client_does_what_needs_nothing_new(site: Site, how: str):
    lines = (
        *("twin get plain", "twin history plain", "twin samples plain pulse", "twin list"),
        *(f"twin totals {each} {MARCH} --hourly" for each in ("plain pulse", "patient battery")),
        *("twin set plain a=2", "twin record patient battery 5", "access list patient"),
        *("consortium show", "consortium proposals", "identity list", "rule list", "block get 3"),
        *("twin set patient a=2", "twin set patient a=3 --dry-run", "twin samples patient battery"),
    )
    site.run(*(f"{line} {how}" for line in lines))


@BEFORE_1_2_0
@BOTH_READS
def test_a_released_client_is_told_to_upgrade_for_a_private_series(site: Site, how: str):
    answers = {}
    for line in (
        *(f"twin totals patient {each} {MARCH}" for each in ("pulse", "sugar", "sugar --hourly")),
        *(f"twin samples patient {each}" for each in ("pulse", "sugar", f"sugar {MARCH}")),
        "twin prove patient --out x.proof",
        f"block get {site.bind(f'more{len(how)}')}",
    ):
        code, output = site.attempt(f"{line} {how}")
        answers[line] = (code == 1 and "needs protocol 3" in output) or output
    assert answers == dict.fromkeys(answers, True)


@BEFORE_1_2_0
@BOTH_READS
def test_it_says_that_it_shows_only_a_part_of_a_twin_with_a_private_series(site: Site, how: str):
    output = site.run(f"twin get patient {how}")
    assert [each in output for each in ("left out", "battery", "pulse")] == [True, True, False]
    assert "(not disclosed)" in site.run(f"twin history patient {how}")


@BEFORE_1_2_0
def test_its_samples_for_a_private_series_reach_no_block(site: Site):
    height = site.net.client().linearize()
    output = site.attempt("twin record patient pulse 72")[1]
    assert "PROPERTY_IS_PRIVATE" in output
    assert "upgrade this client" in output
    assert site.net.client().linearize() == height


@BEFORE_1_2_0
def test_a_released_verifier_accepts_a_plain_twin_and_no_private_one(site: Site):
    ledger = site.net.client()
    for twin in ("plain", "patient"):
        ledger.prove(proofs.twin(twin)).save(site.folder / f"{twin}.proof")
    chain = f"--chain-id {ledger.chain_id.hex()}"
    site.old.run(f"verify plain.proof {chain}\n! verify patient.proof {chain}")


@OF_1_1_0
@BOTH_READS
def test_a_rule_gets_the_edition_that_it_gets_under_protocol_2(site: Site, how: str):
    for words, edition in (("", 2), ("edition 1", 1)):
        name = f"hot{edition}{len(how)}"
        rule = f'rule {name} for twin "patient" {words} when a > 90 then raise hot\n'
        (site.folder / "hot.rule").write_text(rule)
        site.run(f"rule add hot.rule {how}")
        assert site.net.client().rules.get(name).edition == edition


@OF_1_1_0
def test_an_approval_of_a_new_operation_is_listed_but_not_approved(site: Site):
    site.net.admit("utility/asker")
    bind = op.bind_series("patient", ["asked"], ["member:utility"])
    ask = op.ask_approval([bind], ["identity:utility/admin"], "please")
    site.net.client("utility/asker").submit(ask, certified=True)
    site.run("approval list")
    code, output = site.attempt("approval approve 1")
    assert (code, "needs protocol 3" in output) == (1, True), output


@OF_1_1_0
def test_a_released_node_refuses_the_data_folder(site: Site):
    file = next(site.net._folder.rglob("folder"))
    site.old.execute(f"""
import pathlib, pytest
from twinledger.server.storage.folder.data_folder import decode_folder
with pytest.raises(Exception, match="FORMAT_UNKNOWN.*protocol 3"):
    decode_folder(pathlib.Path({str(file)!r}).read_bytes())
""")


@OF_1_1_0
def test_a_released_mirror_follows_until_a_series_is_private(release, tmp_path: Path):
    with TestLedger(["utility"], protocol=3) as net, program(release, tmp_path) as old:
        net.admit("utility/mirror", Role.AUDITOR)
        height = net.client().twins.create("patient").height
        options = f"--dir M --profile {net.profile_file('utility/mirror')}"

        def status() -> dict:
            return old.ask(f"mirror status {options}")[1][0]

        with old.mirror(options):
            until(lambda: status().get("height") == height, "the mirror to follow")
            Site(net, old, tmp_path).bind("pulse")
            until(lambda: "needs protocol 3" in json.dumps(status()), "its refusal")
            assert status()["height"] == height
        with program(ROOT, tmp_path) as new, new.mirror(options):
            line = f"mirror status {options}"
            until(lambda: new.ask(line)[1][0].get("height") == height + 1, "the upgraded mirror")
            new.run(f"mirror check {options}")


CARRIED = ("box", "door", "crate")
CONTRACT = """rule cold for twin "bound" ends only with maker, polar
protects readings, results, alarms writes without a grant
when telemetry.t > 8 then raise excursion(telemetry.t) set quality = "bad"
"""


@pytest.fixture(scope="module")
def carried(release, tmp_path_factory) -> Iterator[Site]:
    """Polar has `box`. A rule names the custodian of `door`, and a fleet rule that of `crate`."""
    folder = tmp_path_factory.mktemp("custody")
    with (
        TestLedger(["maker", "polar"], protocol=3) as net,
        program(release, folder) as old,
        redirected(lambda _: None),
    ):
        maker, polar = net.client(), net.client("polar/admin")
        net.admit("maker/dock")
        net.admit("polar/driver")
        for twin in ("plain", "box", "door", "bound", "offered", "sold"):
            maker.twins.create(twin, set={"a": 1})
        maker.twins.create("crate", model="crate")
        for twin in ("box", "sold"):
            number = maker.custody.hand_over(twin, "polar").approval.number
            polar.linearize()
            polar.approvals.approve(number, polar.approvals.get(number).hash, reservation="dent")
        maker.linearize()
        maker.custody.hand_over("offered", "polar")
        maker.access.grant("door", "custodian", [Permission.WRITE])
        maker.submit(op.put_fleet_rule("crate", op.rule("custodian", [Permission.WRITE])))
        maker.rules.add(CONTRACT)
        maker.submit(op.accept_rule("maker/cold", 1, grant_writes=True), certified=True)
        yield Site(net, old, folder)


@OF_1_1_0
@BOTH_READS
def test_a_released_client_works_on_beside_custody_and_contracts(carried: Site, how: str):
    verbs = ("twin get {}", "twin set {} a=2", "twin record {} t 5", "twin history {}")
    twins = ("plain", "box", "door", "crate", "bound")
    lines = (
        *(verb.format(twin) for verb in verbs for twin in twins),
        *("access list plain", "access explain polar/driver plain", "approval list --all"),
        *("approval show 1", "approval show 3", "consortium show", "consortium proposals"),
    )
    carried.run(*(f"{line} {how}" for line in lines))
    assert "(not disclosed)" in carried.run(f"twin history box {how}")


@OF_1_1_0
def test_a_released_client_is_told_to_upgrade_where_it_would_misread_them(carried: Site):
    proven = [f"access {it} {twin}" for it in ("list", "explain polar/driver") for twin in CARRIED]
    both = ("access list --model crate", "rule list", "rule show maker/cold")
    answers = {}
    for line in (*proven, *both, *(f"{each} --unverified" for each in both)):
        code, output = carried.attempt(line)
        answers[line] = (code == 1 and "needs protocol 3" in output) or output
    assert answers == dict.fromkeys(answers, True)
    code, output = carried.attempt("approval approve 3", "polar/driver")
    assert (code, "needs protocol 3" in output) == (1, True), output


@OF_1_1_0
def test_the_node_explains_access_by_custody_to_a_released_client(carried: Site):
    output = carried.run("access explain polar/driver box --unverified")
    assert "member:polar:operator may read" in output
    assert "custodian" not in carried.run("access list door --unverified")
    # So a connector, which asks about itself before it writes a new property, goes on.
    for twin in CARRIED:
        code, output = carried.attempt(f"access explain maker/dock {twin}", "maker/dock")
        assert code == 0, output


@OF_1_1_0
def test_a_released_watch_goes_on_past_a_hand_over(carried: Site):
    carried.net.identity().save(carried.folder / "admin.key")
    carried.old.execute(f"""
from itertools import islice
from twinledger.client import Cursor, Identity, connect_sync
admin = Identity.load("admin.key")
with connect_sync(profile={str(carried.net.profile_file())!r}, identity=admin) as ledger:
    updates = islice(ledger.watch(after=Cursor(1, 0)), 10)
    assert [it.twin_id for it in updates if it.withheld] == ["box", "sold", "door"]
""")


@OF_1_1_0
def test_a_released_client_sells_a_twin_that_a_carrier_has(carried: Site):
    carried.run("access transfer sold polar --ask --reason sale")
    carried.net.client("polar/admin").linearize()
    assert carried.attempt("approval approve 4", "polar/admin")[0] == 0
    assert carried.net.client("polar/admin").custody.get("sold").owner == "polar"


@OF_1_1_0
def test_a_released_mirror_stops_at_a_rule_for_the_custodian(release, tmp_path: Path):
    with TestLedger(["utility"], protocol=3) as net, program(release, tmp_path) as old:
        net.admit("utility/mirror", Role.AUDITOR)
        net.client().twins.create("crate", model="crate")
        net.client().submit(op.put_fleet_rule("crate", op.rule("custodian", [Permission.READ])))
        options = f"--dir M --profile {net.profile_file('utility/mirror')}"
        with old.mirror(options):
            line = f"mirror status {options}"
            until(lambda: "needs protocol 3" in json.dumps(old.ask(line)), "its refusal")


@OF_1_1_0
def test_a_released_client_shows_the_consortium_after_a_vote_on_sign_offs(release, tmp_path: Path):
    members = ["maker", "polar", "swift", "gone"]
    with TestLedger(members, protocol=3) as net, program(release, tmp_path) as old:
        for change in (RemoveMember("gone"), ReleaseSignOffs("gone")):
            net.client().catch_up()
            plan = net.client().consortium(allow_uncertified=True).plan(change)
            number = int(net.client().submit(op.propose(plan.ground, change)).events[0].subject)
            for member in members[1 : plan.approvals_needed]:
                net.client(f"{member}/admin").submit(op.vote(number, plan.hash, approve=True))
        net.client().submit(op.create_twin("plain"), certified=True)
        site = Site(net, old, tmp_path)
        for how in ("", "--unverified"):
            site.run(f"consortium show {how}", f"twin set plain a=1 {how}")
            code, output = site.attempt(f"consortium proposals {how}")
            assert (code, "releases sign-offs" in output) == (1, True), output
