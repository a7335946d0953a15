"""`twin prove` at heights that the nodes no longer keep, with real nodes and real mirrors."""

import asyncio
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from urllib.request import urlopen

import pytest

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain, admin_of
from tests.support.cli.commands import answer, invoke, run
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.mirror.rig import SECRET, restricted
from tests.support.mirror.story import execute
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.joining import eventually, folder_for, member_with_keys, with_the_chain_of
from twinledger.cli.mirror import jobs
from twinledger.client import Identity, Profile, Proof, Question, connect_sync, proofs
from twinledger.client import operations as op
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.phrases import time_text
from twinledger.devnet.layout import Layout
from twinledger.mirror.past.advice import StillReplaying
from twinledger.mirror.past.questions import PermittedProver

KEPT_HEIGHTS = 2


@dataclass(frozen=True)
class Sold:
    """A devnet on which a pack was sold at a height that its node no longer keeps."""

    layout: Layout
    height: int
    out: Path

    def words(self, *words: object, twin: str = "pack-7") -> list[object]:
        at = () if {"--at", "--silent-between"} & set(words) else ("--at", self.height)
        return ["twin", "prove", twin, *words, *at, "--out", self.out, "--devnet", self.layout.path]

    def prove(self, *words: object, twin: str = "pack-7") -> Any:
        done = run(*self.words(*words, twin=twin))
        assert done.exit_code == 0, done.stderr
        assert "so the mirror proves it" in done.stderr
        return json.loads(done.stdout)

    def refusal(self, *words: object) -> Any:
        done = run(*self.words(*words))
        assert done.exit_code == 1, done.stdout
        return json.loads(done.stderr.splitlines()[-1])


@pytest.fixture(scope="module")
def sold(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sold]:
    folder = tmp_path_factory.mktemp("past")
    settings = {"storage": {"kept_heights": KEPT_HEIGHTS}}
    with running_devnet(folder / "D", members=["utility"], settings=settings) as net:
        layout, buyer = net.layout, Identity("utility/buyer", SigningKey.generate())
        buyer.save(layout.key_file(buyer.name))
        submit(
            layout,
            op.admit_identity(buyer.name, buyer.public_key, Role.DEVICE),
            op.create_twin("pack-7", set={"co2": 4107, "recipe": SECRET, "Flow [l/s]": 3}),
            op.create_twin("cell-1"),
            op.relate("pack-7", "contains", "cell-1"),
            *restricted("pack-7", "buyer", "reported/co2"),
        )
        answer(
            "twin", "set", "pack-7", "price=950", "--for", "member:utility", "--devnet", layout.path
        )
        with connect_sync(profile=layout.profile, identity=layout.identity(None)) as ledger:
            ledger.submit(op.create_twin("invoice-1"), certified=True)
            ledger.prove(proofs.head()).save(folder / "head")
        height = submit(layout, op.create_twin("invoice-2")).height
        for co2 in range(KEPT_HEIGHTS + 2):
            newest = submit(layout, op.update_twin("pack-7", set={"co2": co2})).height
        submit(layout, op.create_twin("pack-9"))
        with MirrorRun(layout, layout.path / "mirror") as mirror:
            mirror.wait_for(newest + 1)
        yield Sold(layout, height, folder / "out.proof")


def test_an_old_value_is_proven_by_the_mirror_and_discloses_no_other(sold: Sold):
    assert sold.prove("--property", "co2")["facts"]["leaf"]["value"] == 4107
    raw = sold.out.read_bytes()
    assert verify(raw, sold.layout.profile.chain_id).claim.header.height == sold.height
    assert SECRET.encode() not in raw


def test_every_claim_about_a_twin_is_proven_at_an_old_height(sold: Sold):
    assert sold.prove()["kind"] == "twin"
    assert sold.prove("--absent", twin="pack-9")["kind"] == "absent"
    assert sold.prove("--silent-between", sold.height - 1, sold.height)["kind"] == "silence"
    assert [each["id"] for each in sold.prove("--trace")["facts"]["twins"]] == ["pack-7", "cell-1"]
    assert not any(each["pruned"] for each in sold.prove("--history")["facts"]["updates"])
    assert sold.prove("--property", "price")["facts"]["opening"]["value"] == 950


def test_the_mirror_proves_no_more_than_the_node_would_to_the_same_identity(sold: Sold):
    buyer = ("--as", "utility/buyer")
    assert sold.prove("--property", "co2", *buyer)["facts"]["leaf"]["value"] == 4107
    for claim in ((), ("--property", "recipe"), ("--history",), ("--trace",)):
        assert sold.refusal(*claim, *buyer)["code"] == "ACCESS_DENIED"


def test_an_old_proof_may_begin_at_a_trusted_head(sold: Sold):
    head = sold.out.with_name("head")
    sold.prove("--property", "co2", "--trusted-head", head)
    assert answer("verify", sold.out, "--trusted-head", head)["facts"]["leaf"]["value"] == 4107
    assert run("verify", sold.out, "--chain-id", sold.layout.profile.chain_id.hex()).exit_code == 1


def test_without_a_mirror_the_refusal_says_how_to_name_one(sold: Sold, tmp_path: Path):
    refusal = sold.refusal("--dir", tmp_path)
    assert refusal["code"] == "PRUNED"
    assert f"no mirror is in {tmp_path}" in refusal["message"]
    assert "--dir or --database" in refusal["next_step"]


def test_the_advised_address_gives_the_claim_that_the_command_would(sold: Sold, tmp_path: Path):
    chain_id = sold.layout.profile.chain_id
    with MirrorRun(sold.layout, sold.layout.path / "mirror") as mirror:
        for words in (("--property", "co2"), ("--property", "Flow [l/s]"), ()):
            (address,) = re.findall("`(.*)`", invoke(*sold.words(*words, "--dir", tmp_path)).stderr)
            with urlopen(mirror.url + address) as response:
                downloaded = verify(response.read(), chain_id)
            sold.prove(*words)
            assert downloaded.disclosed == verify(sold.out.read_bytes(), chain_id).disclosed


def test_no_address_is_advised_for_a_claim_that_has_none(sold: Sold, tmp_path: Path):
    for words in (
        *(("--history",), ("--trace",), ("--absent",), ("--file", "manual.pdf")),
        ("--silent-between", sold.height - 1, sold.height),
        ("--property", "relationship/contains/cell-1"),
        ("--trusted-head", sold.out.with_name("head")),
    ):
        advice = sold.refusal(*words, "--dir", tmp_path)["next_step"]
        assert "have this command run where that mirror is" in advice, words


@pytest.mark.full
def test_evidence_without_a_mirror_advises_the_address_of_the_same_file(sold: Sold, tmp_path: Path):
    words = ("twin", "evidence", "pack-7", "--values", "co2,Flow [l/s]", "--from", "now-1d")
    words += ("--relationship", "contains", "--yes", "--out", str(tmp_path / "case.proof"))
    replace(sold.layout.profile, key=sold.layout.key_file("utility/admin")).save(tmp_path / "p")
    refusal = json.loads(run(*words, "--profile", tmp_path / "p", "--dir", tmp_path).stderr)
    assert "log in to it as utility/admin" in refusal["next_step"]
    preview, download = re.findall("`(.*?)`", refusal["next_step"])
    with MirrorRun(sold.layout, sold.layout.path / "mirror") as mirror:
        since = re.findall("from=([^&]+)", preview)[0]
        saved = answer(*words, "--from", since, *mirror.where)
        assert json.loads(mirror.get(preview)[1])["discloses"] == saved["discloses"]
        with urlopen(mirror.url + download) as response:
            downloaded = verify(response.read(), sold.layout.profile.chain_id)
    assert downloaded.as_json()["facts"] == saved["facts"]


def test_a_stopped_mirror_that_is_behind_must_be_started(sold: Sold, tmp_path: Path):
    shutil.copy(sold.layout.path / "mirror/mirror.sqlite", tmp_path)
    for number in range(KEPT_HEIGHTS + 3):
        newest = submit(sold.layout, op.create_twin(f"later-{number}")).height
    refusal = sold.refusal("--at", newest - KEPT_HEIGHTS - 2, "--dir", tmp_path)
    assert refusal["code"] == "HEIGHT_NOT_REACHED"
    assert refusal["message"].startswith("This mirror cannot prove that yet: block")
    assert refusal["next_step"].startswith("Start the mirror")


def test_the_status_of_an_older_database_says_that_a_migration_is_due(sold: Sold, tmp_path: Path):
    file = shutil.copy(sold.layout.path / "mirror/mirror.sqlite", tmp_path)
    execute(f"sqlite:///{file}", "UPDATE mirror SET schema_version = 10")
    (warning,) = answer("mirror", "status", "--devnet", sold.layout.path, "--dir", tmp_path)[
        "warnings"
    ]
    assert warning.endswith("from version 10. The mirror migrates it when it starts.")


def test_a_mistyped_database_is_not_blamed_on_the_trial_ledger(sold: Sold, tmp_path: Path):
    message = sold.refusal("--database", tmp_path / "typo.sqlite")["message"]
    assert message.endswith("name your member's mirror with --dir or --database.")


def test_a_time_long_after_its_block_is_announced(sold: Sold, monkeypatch: pytest.MonkeyPatch):
    sold.prove()
    time_us = verify(sold.out.read_bytes(), sold.layout.profile.chain_id).claim.header.time_us
    at = ("--at", time_text(time_us + 1))
    assert "warnings" not in sold.prove(*at)
    monkeypatch.setattr("twinledger.cli.twins.proving._NOTABLY_OLDER_US", 1)
    assert f"the file speaks of {time_text(time_us)}" in invoke(*sold.words(*at)).stderr


def test_the_command_waits_with_progress_while_a_running_mirror_replays_that_height(
    sold: Sold, monkeypatch: pytest.MonkeyPatch
):
    prove, reached = PermittedProver.prove, [1_500, 1_000, 500]

    def after_replay(answers: PermittedProver, question: Question) -> Proof:
        if reached:
            raise StillReplaying(reached.pop(), 2_000)
        return prove(answers, question)

    monkeypatch.setattr(PermittedProver, "prove", after_replay)
    stopped = sold.refusal()
    assert "at block 500 of 2,000" in stopped["message"]
    assert stopped["next_step"].startswith("Start the mirror")
    for name, value in {"read_running": str, "_POLL_SECONDS": 0, "_LINE_SECONDS": 0}.items():
        monkeypatch.setattr(jobs, name, value)
    done = invoke(*sold.words())
    assert done.exit_code == 0, done.stderr
    assert "Waiting for the mirror to replay its old blocks: 1,500 of 2,000.\n" in done.stderr


@pytest.mark.full
def test_only_an_old_height_needs_the_libraries_of_the_mirror(sold: Sold, tmp_path: Path):
    script = "import sys; sys.modules.update(sqlalchemy=None, pydantic=None, plyvel=None)"
    start = "from twinledger.cli.root import root; root()"

    def stderr(*words: object) -> str:
        command = [sys.executable, "-c", f"{script}; {start}", *map(str, sold.words(*words))]
        return subprocess.run(command, capture_output=True, text=True, check=False).stderr

    assert stderr("--at", "now") == ""
    assert "to add the mirror extra" in stderr()
    replace(sold.layout.profile, key=sold.layout.key_file("utility/admin")).save(tmp_path / "p")
    words = ["twin", "evidence", "pack-7", "--profile", str(tmp_path / "p")]
    command = [sys.executable, "-c", f"{script}; {start}", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=tmp_path)
    assert "`/api/v1/twins/pack-7/evidence?max_kb=100&format=proof`" in done.stderr


class MemberMirror(MirrorRun):
    """The mirror of a member's own node, as its admin."""

    def __init__(self, folder: Path, chain: Chain) -> None:
        admin, node = admin_of(folder.name), f"{folder.name}-1"
        Identity(admin.identity, admin.key).save(key := folder / "admin.key")
        profile = replace(Profile.of_genesis(chain.genesis), key=key, first_node=node)
        profile.save(folder / "profile.toml")
        super().__init__(cast("Layout", SimpleNamespace(path="")), folder / "mirror")
        self.where[:2] = self._options[:2] = ["--profile", str(folder / "profile.toml")]


def ask_both(old: MirrorRun, late: MirrorRun, transaction_id: str, out: Path) -> None:
    at = time_text(TIME_US + 20 * BLOCK_US + BLOCK_US // 2)
    words = ("twin", "prove", "pump-2", "--property", "flow", "--at", at, "--out", out)
    refusal = json.loads(run(*words, *late.where).stderr.splitlines()[-1])
    assert refusal["code"] == "PRUNED"
    assert "These were members then: late, maker and utility" in refusal["message"]
    assert "It can prove from block 1" in refusal["message"]
    status, body = late.get("/api/v1/twins/pump-2?at=20&proof=true")
    assert (status, json.loads(body)["message"]) == (410, refusal["message"])

    proven = answer(*words, *old.where)
    assert (proven["facts"]["leaf"]["value"], proven["height"]) == (9.0, 20)
    status, body = old.get(f"/api/v1/transactions/{transaction_id}?proof=true")
    assert (status, json.loads(body)["proof"]["facts"]["transaction_id"]) == (200, transaction_id)


@pytest.mark.full
def test_a_member_that_joined_by_a_snapshot_names_who_can_prove_what_all_nodes_have_pruned(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("twinledger.server.storage.snapshots.format.TRAILING", 10)
    names = ("utility", "maker", "late")
    members = [member_with_keys(tmp_path / name, name) for name in names]
    chain = Chain.create(tmp_path / "made", members=members, lifetime_us=20 * BLOCK_US)
    chain.grow(120)
    transaction_id = Receipt.decode(chain.stores.chain.receipts(18)[0]).transaction_id.hex()
    chain.close()
    pruning = "kept_heights = 4\nsnapshot_every = 100\nkeep_blocks = 1\n"
    settings = (f'{pruning}archive = "{ADMIN.identity}"', pruning, pruning)
    *running, late = (
        folder_for(tmp_path / name, name, chain, members, extra)
        for name, extra in zip(names, settings, strict=True)
    )
    mirrors = [MemberMirror(tmp_path / name, chain) for name in ("utility", "late")]

    async def story() -> None:
        try:
            for runner in running:
                await with_the_chain_of(runner, tmp_path / "made").start()
            await asyncio.to_thread(mirrors[0].start)
            await eventually(lambda: all(r.live.resources.stores.log.oldest > 21 for r in running))
            await late.start()
            await eventually(lambda: late.lives == 2 and late.height >= running[0].height)
            await asyncio.to_thread(mirrors[1].start)
            await asyncio.to_thread(mirrors[1].wait_for, late.height)
            await asyncio.to_thread(ask_both, *mirrors, transaction_id, tmp_path / "out.proof")
        finally:
            await asyncio.gather(*(asyncio.to_thread(each.stop) for each in mirrors))
            await asyncio.gather(*(runner.stop() for runner in (*running, late)))

    asyncio.run(story())
