"""A ledger that 1.0.0 founded takes ordinary writes, votes, and uses all that protocol 2 adds."""

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cli.user import printed
from tests.support.releases.programs import OF_1_0_0, OF_1_2_0, ROOT, Program, program
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.devnet.control import take_down
from twinledger.devnet.layout import Layout

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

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
        devnet down --dir D
    """)


def write_and_vote(site: Site) -> None:
    """Ordinary writes need no vote. The refusal of a newer one names the vote."""
    new = site.new
    new.run("devnet up --dir D --detach --no-mirror\ntwin set plain flow=2")
    assert answer(new, "consortium show")["protocol"] == 1
    refused = output_of(new, ADD_DELEGATE)
    assert "PROTOCOL_TOO_OLD" in refused
    assert "consortium propose protocol" in refused
    new.run("consortium propose protocol 2")
    new.run("consortium vote 1 --approve --as maintenance/admin")
    assert answer(new, "consortium activate")["protocol"] == 2


def use_everything(site: Site) -> None:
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


@pytest.fixture(scope="module")
def site(release, tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("upgrade")
    with program(release, folder) as old, program(ROOT, folder) as new:
        try:
            site = Site(folder, old, new)
            start_consortium(site)
            write_and_vote(site)
            use_everything(site)
            yield site
        finally:
            take_down(folder / "D")


@OF_1_0_0
def test_the_new_features_have_their_effect(site: Site):
    totals = answer(site.new, f"twin totals slipped soh {MARCH}")["totals"][0]
    assert (totals["sum"], totals["corrections"]) == (41, 1)
    assert answer(site.new, "twin get sold")["owner"] == "sensors"
    assert answer(site.new, "twin get linked")["relationships"][0]["properties"] == {"metres": 3}
    site.new.run("twin record fleet-pack soh 80 --as sensors/dana")
    assert answer(site.new, "consortium proposals")["proposals"][-2]["reason"] == "one more signer"


@OF_1_0_0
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


@OF_1_2_0
def test_a_running_devnet_of_a_release_is_upgraded_by_one_command(release, tmp_path: Path):
    with program(release, tmp_path) as old, program(ROOT, tmp_path) as new:
        try:
            old.run("devnet up --protocol 1 --nodes 1 --dir D --detach --no-mirror")
            new.run("devnet up --protocol 2 --dir D --detach --no-mirror")
            new.run("identity add utility/dana --role delegate")
        finally:
            take_down(tmp_path / "D")
