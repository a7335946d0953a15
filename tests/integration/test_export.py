"""Exports from a real node that keeps few states: one height, rights, and what is left out."""

import asyncio
import json
import re
import zipfile
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.support.client.fake_node import Refusal
from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import METHODS, LyingNode, honest, nothing, trusting
from tests.support.nodes.single_node import SingleNode
from tests.support.twins.dtdl import interface, prop
from twinledger.bulk.archive.reading import read_archive
from twinledger.bulk.exporting import sample_windows
from twinledger.bulk.records import RightEntry, TwinEntry
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Effect,
    Export,
    Identity,
    Ledger,
    Permission,
    Role,
    Timestamp,
    connect,
    connect_sync,
    proofs,
)
from twinledger.client import operations as op
from twinledger.client.reading.past import Past
from twinledger.v1.twin_service_pb2 import GetHistoryRequest

KEPT = 6
pytestmark = pytest.mark.filterwarnings("ignore:.*second sample for a time")
HOUR = 3_600_000_000
MARCH = 1_772_323_200_000_000
TANK, VESSEL, UNUSED = (f"dtmi:utility:{name};1" for name in ("Tank", "Vessel", "Unused"))
VALUES = {"flow": 5.0, "starts": 5, "raw": b"\0", "seen": Timestamp(MARCH), "serial": 2**63 - 1}
SAMPLES = """time,twin,series,value
2026-02-01T00:00:00.000015Z,site-pump,heat,0.5
2026-03-01T00:00:00Z,site-pump,heat,4.5
2026-03-01T00:00:00.000002Z,site-pump,heat,3.5
2026-03-01T00:00:00.000002Z,site-pump,heat,3.5
2026-03-01T00:00:00.000002Z,site-pump,heat,1.5
2026-03-01T00:00:00Z,site-pump,wear,7777
2026-03-01T01:00:00Z,site-pump,heat,2.5
"""


def hiding(twin_id: str, path: str) -> op.Operation:
    rule = op.rule("identity:utility/some", [Permission.READ], path=path, effect=Effect.REVOKE)
    return op.put_rule(twin_id, rule)


@dataclass
class World:
    node: LyingNode
    people: dict[str, Identity]

    def ask[Answer](
        self, work: Callable[[Ledger], Awaitable[Answer]], who: str = "admin"
    ) -> Answer:
        async def connected() -> Answer:
            profile, identity = trusting(self.node), self.people[who]
            async with connect(profile=profile, identity=identity, discover=False) as ledger:
                return await work(ledger)

        return asyncio.run(connected())

    def export(self, path: Path, who: str = "admin", **options: Any) -> Export:
        options = {"prefix": "site-", "samples": True, "history": True, "private": False} | options
        return self.ask(lambda ledger: ledger.export(path, **options), who)

    def write(self, *transactions: op.Operation) -> None:
        """Writes from another client, and returns when every transaction is certified."""
        profile, identity = trusting(self.node), self.people["admin"]
        with connect_sync(profile=profile, identity=identity, discover=False) as ledger:
            for operation in transactions:
                ledger.submit(operation, certified=True)

    async def fill(self, ledger: Ledger) -> None:
        some = self.people["some"]
        await ledger.identities.admit(some.name, some.public_key, Role.OPERATOR)
        await ledger.models.add(
            interface(model_id=TANK, extends=VESSEL),
            interface(prop("level"), model_id=VESSEL),
            interface(model_id=UNUSED),
        )
        await ledger.submit(
            op.create_twin("site-pump", set=VALUES | {"margin": "classified"}, desired={"flow": 6}),
            op.create_twin("site-Kühler 1", model=TANK, set={"level": 2}),
            op.create_twin("site-old"),
            op.create_twin("site-vault", set={"gold": 1}),
            op.create_twin("elsewhere"),
            op.relate("site-pump", "feeds", "site-Kühler 1"),
            op.relate("site-pump", "feeds", "elsewhere"),
            op.relate("site-vault", "guards", "site-pump"),
            op.retire_twin("site-old", successor="elsewhere"),
        )
        await ledger.submit(op.update_twin("site-pump", set={"starts": 5}))
        for samples in (
            {"heat": [(MARCH + HOUR, 2.5), (MARCH + 2, 3.5), (MARCH + 2, 3.5)]},
            {
                "heat": [(MARCH - 28 * 24 * HOUR + 15, 0.5), (MARCH, 4.5), (MARCH + 2, 1.5)],
                "wear": [(MARCH, 7777)],
            },
        ):
            await ledger.submit(op.record("site-pump", samples))
        await ledger.content.set("site-pump", {"price": "confidential"}, copies=1)
        await ledger.content.attach("site-vault", b"a plan", name="plan.txt", copies=1)
        await ledger.submit(
            op.send_command("site-vault", "lock", deadline=datetime.now(UTC) + timedelta(hours=1)),
            op.put_sign_off(
                "site-vault", op.sign_off(1, ["member:utility"], [Permission.TRANSFER])
            ),
            hiding("site-vault", ""),
            hiding("site-pump", "reported/margin"),
            hiding("site-pump", "telemetry/wear"),
            certified=True,
        )


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with (
        SingleNode(tmp_path_factory.mktemp("export"), kept_heights=KEPT) as node,
        LyingNode(node, METHODS) as proxy,
    ):
        admin = Identity(node.admin.identity, node.key)
        world = World(proxy, {"admin": admin, "some": Identity.generate("utility/some")})
        world.ask(world.fill)
        yield world


@pytest.fixture
def world(filled: World) -> Iterator[World]:
    yield filled
    filled.node.lie, filled.node.refuse = honest, nothing


def members(path: Path) -> dict[str, str]:
    with zipfile.ZipFile(path) as package:
        return {name: package.read(name).decode() for name in package.namelist()}


def lines(path: Path, member: str) -> list[Any]:
    return [json.loads(line) for line in members(path)[member].splitlines()]


def left_out(result: Export) -> dict[str, int]:
    return {each.kind: each.number for each in result.left_out}


def test_an_archive_holds_the_public_state_and_counts_the_rest(
    world: World, tmp_path: Path
) -> None:
    result = world.export(path := tmp_path / "site.zip")
    assert (result.models, result.twins, result.relationships, result.samples) == (2, 4, 2, 7)
    assert left_out(result) == {
        "private_values": 1,
        "files": 1,
        "commands": 1,
        "owners": 4,
        "outside_relationships": 1,
        "outside_successors": 1,
    }
    files = members(path)
    assert "confidential" not in "".join(files.values())
    assert files["samples.csv"] == SAMPLES
    assert [each["@id"] for each in json.loads(files["models/0001.json"])] == [VESSEL, TANK]
    manifest = json.loads(files["manifest.json"])
    assert (manifest["chain_id"], manifest["height"]) == (result.chain_id.hex(), result.height)
    assert {each["kind"]: each["number"] for each in manifest["left_out"]} == left_out(result)
    records = [*read_archive(path, "site.zip")]
    pump = next(it for it in records if isinstance(it, TwinEntry) and it.id == "site-pump")
    assert repr(pump.reported) == repr(dict(sorted((VALUES | {"margin": "classified"}).items())))
    assert lines(path, "twins.jsonl")[0]["name"] == "site-Kühler 1"
    rights = [(it.twin, it.right.path) for it in records if isinstance(it, RightEntry)]
    assert rights == [
        *[("site-pump", path) for path in ("reported/margin", "telemetry/wear")],
        *[("site-vault", "")] * 2,
    ]


def test_a_history_has_authors_and_times_but_no_samples(world: World, tmp_path: Path) -> None:
    result = world.export(path := tmp_path / "site.zip", samples=False, prefix="site-pump")
    updates = lines(path, "history.jsonl")
    assert [each["version"] for each in updates] == [*range(1, result.updates + 1)]
    assert {author for each in updates for author in each["authors"]} == {"utility/admin"}
    assert updates[-1]["block_time_us"] <= result.block_time_us
    batches = json.dumps([each["operation"].get("batches") for each in updates])
    assert not re.search(r"\b7777\b", batches)
    assert (left_out(result)["unasked_samples"], "samples.csv" in members(path)) == (7, False)


def test_nothing_hidden_is_exported_or_counted(world: World, tmp_path: Path) -> None:
    result = world.export(path := tmp_path / "site.zip", "some")
    assert (result.twins, result.relationships, result.samples) == (3, 1, 6)
    assert left_out(result) == {
        "private_values": 1,
        "owners": 3,
        "partial_twins": 1,
        "outside_relationships": 1,
        "outside_successors": 1,
        "partial_histories": 3,
    }
    files = members(path)
    denials = [json.loads(each) for each in files.pop("rights.jsonl").splitlines()]
    assert {each["subject"] for each in denials} == {"identity:utility/some"}  # it sees its own
    assert {each["twin"] for each in denials} == {"site-pump"}
    text = "".join(files.values())
    assert [
        it for it in ("vault", "classified", "margin", "wear", "confidential") if it in text
    ] == []
    assert left_out(world.export(tmp_path / "2.zip", "some", samples=False))["unasked_samples"] == 6


@pytest.mark.parametrize("is_pruned", [False, True], ids=["kept", "pruned"])
def test_what_others_write_meanwhile_is_not_in_the_export(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_pruned: bool
) -> None:
    prefix = f"busy-{is_pruned}-"
    still, sensor, valve = (prefix + name for name in ("still", "sensor", "valve"))
    world.write(
        *(op.create_twin(each, set={"a": 1, "b": 2}) for each in (still, sensor, valve)),
        op.record(sensor, {"heat": [(MARCH + 1, 1.5)]}),
    )
    before = world.export(tmp_path / "before.zip", prefix=prefix)
    later = [
        op.update_twin(valve, set={"a": 9}, delete=["b"]),
        op.relate(valve, "feeds", still),
        op.create_twin(prefix + "young"),
        op.record(sensor, {"heat": [(MARCH, 2.5), (MARCH + HOUR, 3.5)], "new": [(MARCH, 1)]}),
        *(op.record(sensor, {"heat": [(MARCH + 1, 4.5)]}) for _ in range(2 * KEPT * is_pruned)),
    ]
    rebuilt, rebuild = [], Past.by_block_time

    def write_once(method: str, _request: bytes) -> None:
        if method == "TwinService.ListTwins":  # the height is chosen, and no twin is read yet
            world.node.refuse = nothing
            world.write(*later)

    def noting(past: Past, twin_id: str, *rest: Any) -> Any:
        rebuilt.append(twin_id)
        return rebuild(past, twin_id, *rest)

    world.node.refuse = write_once
    monkeypatch.setattr(Past, "by_block_time", noting)
    during = world.export(tmp_path / "during.zip", prefix=prefix)
    assert replace(during, path=before.path) == before
    assert members(during.path) == members(before.path)
    assert sorted(rebuilt) == [valve] * is_pruned + [prefix + "young"]
    assert world.export(tmp_path / "after.zip", prefix=prefix).twins == 4
    if is_pruned:
        with refused(Code.PRUNED):
            world.ask(lambda ledger: ledger.prove(proofs.twin(still, at=before.height)))


def test_a_limited_identity_outlasts_the_height_unless_a_withheld_twin_changes(
    world: World, tmp_path: Path
) -> None:
    world.write(op.create_twin("shy", set={"a": 1}), hiding("shy", "reported/a"))
    later = [op.update_twin("elsewhere", increment={"n": 1})] * (2 * KEPT)

    def write_once(method: str, _request: bytes) -> None:
        if method == "ConsortiumService.ListModels":  # the twins are listed, but not yet read
            world.node.refuse = nothing
            world.write(*later)

    world.node.refuse = write_once
    assert world.export(tmp_path / "a.zip", "some", prefix="shy").twins == 1
    later.append(op.update_twin("shy", set={"b": 1}))
    world.node.refuse = write_once
    with refused(Code.EXPORT_FAILED, "shy cannot be read at height"):
        world.export(tmp_path / "b.zip", "some", prefix="shy")


def test_small_windows_give_the_same_samples(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sample_windows, "WINDOW_SAMPLES_MAX", 1)
    seen: list[tuple[str, int, int]] = []
    world.export(tmp_path / "a.zip", history=False, progress=lambda *now: seen.append(now))
    assert members(tmp_path / "a.zip")["samples.csv"] == SAMPLES
    assert [now[1:] for now in seen if "samples" in now[0]] == [(1, 7), (5, 7), (6, 7), (7, 7)]


def test_samples_and_updates_in_pruned_blocks_are_counted(world: World, tmp_path: Path) -> None:
    world.write(
        op.create_twin("aged"),
        *(op.record("aged", {"heat": [(MARCH + n * HOUR, n)] * n}) for n in range(1, 5)),
    )

    def lacking_old_blocks(method: str, request: bytes) -> Refusal | None:
        is_history = method == "TwinService.GetHistory"
        is_old = is_history and GetHistoryRequest.FromString(request).after_version < 3
        return Refusal("PRUNED") if is_old else None

    world.node.refuse = lacking_old_blocks
    result = world.export(path := tmp_path / "aged.zip", prefix="aged")
    assert left_out(result) == {"owners": 1, "pruned_samples": 3, "pruned_histories": 1}
    assert [row[-1] for row in members(path)["samples.csv"].splitlines()[1:]] == [*"3334444"]
    assert [each["version"] for each in lines(path, "history.jsonl")] == [4, 5]


def test_a_node_that_alters_a_sample_fails_the_export(world: World, tmp_path: Path) -> None:
    def altering(method: str, answer: Any) -> Any:
        for update in answer.updates if method == "TwinService.GetHistory" else ():
            for batch in update.operation.record.batches:
                batch.ints[:] = [each + 1 for each in batch.ints]
        return answer

    world.node.lie = altering
    with refused(Code.ANSWER_UNPROVEN, "the samples of wear"):
        world.export(tmp_path / "site.zip")
    assert [*tmp_path.iterdir()] == []


@pytest.mark.parametrize("name", ["site.zip", "site.xlsx"])
def test_a_cancelled_export_leaves_the_earlier_file(
    world: World, tmp_path: Path, name: str
) -> None:
    (path := tmp_path / name).write_text("earlier")

    async def interrupted(ledger: Ledger) -> None:
        def cancel(stage: str, *_: int) -> None:
            if "samples" in stage:
                task.cancel()

        task = asyncio.create_task(
            ledger.export(path, samples=True, private=False, force=True, progress=cancel)
        )
        with pytest.raises(asyncio.CancelledError):
            await task

    world.ask(interrupted)
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {name: "earlier"}


def run(world: World, folder: Path, *words: object) -> Result:
    profile = folder / "profile.toml"
    if not profile.exists():
        world.people["admin"].save(folder / "key")
        replace(trusting(world.node), key=folder / "key").save(profile)
    return CliRunner().invoke(root, ["export", *map(str, words), "--profile", str(profile)])


def test_the_command_says_what_it_wrote_and_left_out(world: World, tmp_path: Path) -> None:
    world.ask(lambda ledger: ledger.rules.add('rule r for twin "elsewhere" require reported.a < 1'))
    options = "--prefix", "site-", "--explain", "--no-private"
    text = run(world, tmp_path, path := tmp_path / "site.zip", *options).stdout
    assert f"Wrote {path}: 2 models, 4 twins, 2 relationships, 7 samples, 4 rights\n" in text
    assert "  private values: 1 (an archive with --private has those that you may read)" in text
    assert "  rules: 1 " in text
    assert "Authors and proofs stay with the old chain." in text
    again = run(world, tmp_path, path)
    assert (again.exit_code, "add --force" in again.stderr) == (1, True)
    undecided = run(world, tmp_path, path, "--force")
    assert (undecided.exit_code, "--no-private" in undecided.stderr) == (1, True)
    choices = "--force", "--json", "--unverified", "--private", "--no-samples"
    answer = json.loads(run(world, tmp_path, path, *choices).stdout)
    assert (answer["samples"], answer["private_values"], answer["files"]) == (0, 1, 1)
    assert (answer["format"], answer["models"], answer["proven"]) == ("archive", 3, False)
    assert f"certified height {answer['height']}," in text


def test_other_formats_announce_what_they_cannot_hold(world: World, tmp_path: Path) -> None:
    azure = world.export(tmp_path / "site.ndjson")
    assert (azure.models, azure.twins, azure.relationships) == (2, 1, 0)
    assert left_out(azure)["unmodelled_twins"] == 3
    single = left_out(world.export(tmp_path / "site.csv"))
    assert [single[f"unfit_{it}"] for it in ("models", "relationships", "samples")] == [2, 2, 7]
    world.export(tmp_path / "site", format="csv")
    assert (tmp_path / "site/samples.csv").read_text("utf-8-sig") == SAMPLES
