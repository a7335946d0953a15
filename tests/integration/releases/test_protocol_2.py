"""A consortium of a release upgrades under load, votes, and uses all that protocol 2 adds.

The release's clients go on with the twins that use none of it, and are told to upgrade for others.
"""

import asyncio
import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cli.user import printed
from tests.support.nodes.accounts import same_head
from tests.support.releases.programs import OF_1_0_0, ROOT, Program, program
from tests.support.releases.rolling import go_on, upgrade_node
from twinledger.client import connect_sync, operations
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.control import Devnet, take_down
from twinledger.devnet.layout import Layout

pytestmark = [OF_1_0_0, pytest.mark.full, pytest.mark.timeout(1800)]

CALLERS = ("count", "record")
MARCH = "--from 2026-03-01T00:00Z --to 2026-03-02T00:00Z"
PACK = "dtmi:utility:Pack;1"
MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": PACK,
    "@type": "Interface",
    "contents": [{"@type": "Telemetry", "name": "soh", "schema": "double"}],
}
ADD_DELEGATE = "identity add sensors/dana --role delegate"


@dataclass
class Site:
    folder: Path
    old: Program
    new: Program
    begins: int = 0
    """The first block of protocol 2."""
    shared_block: int = 0


def output_of(user: Program, line: str) -> str:
    _, output, errors = user.call("command", line)
    return f"{output}{errors}"


def follow(user: Program, step: Step, output: str, **chosen: object) -> str:
    code, *texts = user.call("command", shlex.join(printed(step, output, **chosen)))
    assert code == 0, texts
    return "".join(texts)


def answer(user: Program, line: str):
    code, documents = user.ask(line)
    assert code == 0, documents
    return documents[0]


def start_consortium(site: Site) -> None:
    (site.folder / "pack.json").write_text(json.dumps(MODEL))
    (site.folder / "soh.csv").write_text("2026-03-01T08:00Z,20\n2026-03-01T08:10Z,2100\n")
    site.old.run(f"""
        devnet up --nodes 3 --dir D --detach --no-mirror
        model add pack.json
        twin create fleet-pack --model {PACK}
        twin create plain flow=1
        twin create slipped
        twin create sold
        twin create linked
        twin create guarded
        twin create timely
        twin record plain soh --csv soh.csv
        twin record slipped soh --csv soh.csv
        twin totals slipped soh {MARCH} --proof before.proof
    """)


def upgrade(site: Site) -> None:
    old, new, devnet = site.old, site.new, Devnet.open(site.folder / "D")
    for upgraded, node in enumerate(devnet.layout.nodes):
        nodes = answer(new, "consortium plan protocol 2")["nodes"]
        obstacles = sorted(each["obstacle"] or "" for each in nodes)
        assert obstacles == [""] * upgraded + ["runs release 1.0.0"] * (3 - upgraded)
        if upgraded == 1:
            assert "NODES_NOT_READY" in output_of(new, "consortium propose protocol 2")
        upgrade_node(old, new, devnet, node.name, CALLERS)
    refused = output_of(new, ADD_DELEGATE)
    assert "PROTOCOL_TOO_OLD" in refused
    follow(new, Step.PROPOSE_PROTOCOL, refused)
    old.run("consortium vote 1 --approve --as maintenance/admin")
    site.begins = answer(new, "consortium proposals")["proposals"][0]["change"]["activation_height"]
    assert answer(new, "consortium activate")["protocol"] == 2
    go_on(old, CALLERS)


def use_everything(site: Site) -> None:
    layout = Layout.load(site.folder / "D")
    site.new.run(f"""
        {ADD_DELEGATE}
        consortium propose rules max_authors=9 --reason 'one more signer'
        consortium vote 2 --approve --as sensors/dana
        access grant guarded member:sensors correct
        twin correct slipped soh 2026-03-01T08:10Z 21 --reason 'decimal slip'
        access transfer sold sensors --ask --reason 'end of life'
        twin relate linked feeds plain metres=3
        twin set timely a=1 --observed-at 2026-03-01T08:00Z --unless-late
        ! twin set timely a=0 --observed-at 2026-03-01T07:00Z --unless-late
        approval list
        approval show 1
        approval approve 1 --as sensors/dana
        access grant --model '{PACK}' member:sensors write --path telemetry/soh
    """)
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        site.shared_block = share_a_block(ledger)


def share_a_block(ledger) -> int:
    """Returns the height of a block that holds an ask for approval, and an update of `plain`."""
    ask = operations.ask_approval([operations.retire_twin("guarded")], ["member:sensors"], "old")
    for _ in range(10):
        pair = [ask, operations.update_twin("plain", set={"flow": 2})]
        heights = {each.receipt.height for each in ledger.submit_many(pair)}
        if len(heights) == 1:
            return heights.pop()
    raise AssertionError("two transactions that are sent together never share a block")


@pytest.fixture(scope="module")
def site(release, tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("upgrade")
    with program(release, folder) as old, program(ROOT, folder) as new:
        try:
            site = Site(folder, old, new)
            start_consortium(site)
            old.call("start_load", CALLERS)
            go_on(old, CALLERS)
            upgrade(site)
            use_everything(site)
            go_on(old, CALLERS)
            done, errors = old.call("stop_load")
            assert not errors
            asyncio.run(same_head(Layout.load(folder / "D")))
            for twin in CALLERS:
                assert answer(new, f"twin get {twin}")["version"] == 1 + done[twin]
            yield site
        finally:
            take_down(folder / "D")


BOTH_READS = pytest.mark.parametrize("how", ["", "--unverified"])


def test_the_new_features_have_their_effect(site: Site):
    totals = answer(site.new, f"twin totals slipped soh {MARCH}")["totals"][0]
    assert (totals["sum"], totals["corrections"]) == (41, 1)
    assert answer(site.new, "twin get sold")["owner"] == "sensors"
    assert answer(site.new, "twin get linked")["relationships"][0]["properties"] == {"metres": 3}
    site.new.run("twin record fleet-pack soh 80 --as sensors/dana")
    assert answer(site.new, "consortium proposals")["proposals"][-2]["reason"] == "one more signer"


@BOTH_READS
def test_a_released_client_reads_the_twins_that_use_nothing_new(site: Site, how: str):
    old = site.old
    assert answer(old, f"twin get plain {how}")["reported"] == {"flow": 2}
    assert answer(old, f"twin totals plain soh {MARCH} {how}")["totals"][0]["sum"] == 2120
    assert answer(old, f"twin get timely --device-time {how}")["reported"] == {"a": 1}
    for line in (
        *(f"twin history {twin}" for twin in ("plain", "timely")),
        "twin list",
        "twin samples plain soh",
        f"twin get plain --at {site.shared_block}",
        "twin get sold",
        "twin get fleet-pack",
        "access list plain",
        "access explain sensors/admin plain",
        "identity list --member utility",
        "consortium show",
        "consortium proposals",
        f"block get {site.begins - 1}",
    ):
        assert (old.ask(f"{line} {how}")[0], line) == (0, line)
    watched = old.call("watch", ["plain"], site.shared_block - 1, 1, not how)
    assert watched == [["plain", answer(old, "twin get plain")["version"]]]


@BOTH_READS
def test_a_released_client_is_told_to_upgrade_for_every_other_answer(site: Site, how: str):
    answers = {}
    for line in (
        f"twin totals slipped soh {MARCH}",
        f"twin totals slipped soh {MARCH} --hourly",
        "twin samples slipped soh",
        "twin history slipped",
        "twin get slipped --device-time",
        "twin history sold",
        "twin get linked",
        "twin history linked",
        "twin set linked a=1 --dry-run",
        "access list fleet-pack",
        "access explain sensors/admin fleet-pack",
        "access list guarded",
        "twin history guarded",
        "identity list",
        f"block get {site.shared_block}",
        *(f"twin prove {twin} --history --out x.proof" for twin in ("slipped", "sold", "linked")),
    ):
        output = output_of(site.old, f"{line} {how}")
        is_clear = "PROTOCOL_UNKNOWN" in output and "upgrade this client" in output
        answers[line] = is_clear or output
    assert answers == dict.fromkeys(answers, True)
    assert site.old.call("watch", ["slipped"], site.begins - 1, 1, not how) == "PROTOCOL_UNKNOWN"


def test_a_released_client_proposes_and_votes_but_calls_no_open_proposal_void(site: Site):
    site.old.run("""
        consortium propose rules max_operations=900
        consortium propose rules max_properties=900
        consortium vote 3 --approve --as sensors/admin
    """)
    for how in ("", "--unverified"):
        assert "proposal 4 is still open" in output_of(site.old, f"consortium proposals {how}")
    site.new.run("consortium vote 4 --approve --as sensors/admin")
    proposals = answer(site.old, "consortium proposals")["proposals"]
    assert {each["status"] for each in proposals} == {"passed"}


def test_old_proofs_verify_and_the_released_verifier_fails_on_corrected_totals(site: Site):
    chain = f"--chain-id {Layout.load(site.folder / 'D').chain_id.hex()}"
    site.new.run(f"""
        verify before.proof {chain}
        twin totals slipped soh {MARCH} --proof corrected.proof
        twin totals plain soh {MARCH} --proof plain.proof
        twin prove plain --history --out history.proof
        verify corrected.proof {chain}
    """)
    site.old.run(f"""
        verify before.proof {chain}
        verify plain.proof {chain}
        verify history.proof {chain}
        ! verify corrected.proof {chain}
    """)


def test_a_running_devnet_of_a_release_is_upgraded_by_one_command(release, tmp_path: Path):
    with program(release, tmp_path) as old, program(ROOT, tmp_path) as new:
        try:
            old.run("devnet up --nodes 1 --dir D --detach --no-mirror")
            new.run("devnet up --protocol 2 --dir D --detach --no-mirror")
            new.run("identity add utility/dana --role delegate")
        finally:
            take_down(tmp_path / "D")
