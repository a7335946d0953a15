"""Samples go into a real node and come back exactly, also past a liar and for a limited reader."""

import json
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.support.client.fake_node import Refusal
from tests.support.nodes.lying_node import METHODS, LyingNode, honest, nothing, trusting
from tests.support.nodes.single_node import SingleNode
from tests.support.readings import READINGS
from tests.support.twins.dtdl import interface
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    LedgerError,
    LedgerWarning,
    Permission,
    Profile,
    Role,
    Samples,
    connect_sync,
    operations,
)
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.server.services.updates import Updates

EIGHT_US = 1_700_035_200_000_000
FLOW = Samples([EIGHT_US + n * HOUR_US // 2 for n in (0, 1, 2, 3, 1, 2)], [1.5, 2, 3, 4, 5, 6.25])
"""Two hours, to which the clock returns."""


@dataclass(frozen=True)
class World:
    liar: LyingNode
    other: LyingNode
    admin: Identity
    folder: Path

    def connected(self, *nodes: LyingNode, identity: Identity | None = None, **more: Any) -> Any:
        profile = trusting(*(nodes or [self.liar]))
        return connect_sync(
            profile=profile, identity=identity or self.admin, discover=False, **more
        )

    def run(self, *arguments: str, text: str | None = None) -> Result:
        options = ["--profile", str(self.folder / "profile.toml")]
        return CliRunner().invoke(
            root, ["twin", *arguments, *options], input=text, catch_exceptions=False
        )


@pytest.fixture(scope="module")
def shared_world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("recording")
    with (
        SingleNode(folder) as node,
        LyingNode(node, METHODS) as liar,
        LyingNode(node, METHODS) as other,
    ):
        world = World(liar, other, Identity(node.admin.identity, node.key), folder)
        world.admin.save(folder / "key")
        replace(trusting(other), key=folder / "key").save(folder / "profile.toml")
        with world.connected() as ledger, pytest.warns(LedgerWarning, match="both count"):  # noqa: PT031
            ledger.submit(*map(operations.create_twin, ("pump-7", "pump-8", "machine")))
            for part in (FLOW[:3], FLOW[3:]):
                with ledger.twins.batcher() as batcher:
                    batcher.record("pump-7", {"flow": part, "secret": part})
                    batcher.record("pump-8", {"flow": part})
                ledger.twins.update("pump-7", set={"on": True})
        yield world


@pytest.fixture
def world(shared_world: World) -> Iterator[World]:
    yield shared_world
    shared_world.liar.lie, shared_world.liar.refuse = honest, nothing


@pytest.mark.parametrize("verify", [True, False])
def test_a_range_has_its_samples_in_the_order_of_recording(world: World, verify: bool) -> None:
    with world.connected(verify=verify) as ledger:
        assert ledger.twins.samples("pump-7", "flow") == FLOW
        some = ledger.twins.samples("pump-7", "flow", FLOW.times_us[1], FLOW.times_us[3])
        assert some.values == [2, 3, 5, 6.25]
        with pytest.raises(LedgerError, match="no series level"):
            ledger.twins.samples("pump-7", "level")
        with pytest.raises(LedgerError, match="TWIN_NOT_FOUND"):
            ledger.twins.samples("pump-9", "flow")


def test_samples_that_lie_months_apart_are_all_read(world: World) -> None:
    samples = Samples([EIGHT_US, EIGHT_US - 4_000 * HOUR_US], ["on", "off"])
    with world.connected(verify=False) as ledger:
        ledger.twins.record("machine", {"state": samples})
        assert ledger.twins.samples("machine", "state") == samples


def test_an_identity_that_may_read_one_series_gets_it_verified(world: World) -> None:
    reader = Identity.generate("utility/reader")
    subject = f"identity:{reader.name}"
    with world.connected() as ledger:
        ledger.identities.admit(reader.name, reader.public_key, Role.DEVICE)
        ledger.access.revoke("pump-7", subject, [Permission.READ])
        ledger.access.grant("pump-7", subject, [Permission.READ], path="telemetry/flow")
    with world.connected(identity=reader) as ledger:
        assert ledger.twins.samples("pump-7", "flow") == FLOW
        with pytest.raises(LedgerError, match="ACCESS_DENIED"):
            ledger.twins.samples("pump-7", "secret")


def swap(batch: Any) -> None:
    batch.times_us.reverse()
    batch.doubles.reverse()


def repeat(batch: Any) -> None:
    batch.times_us.append(batch.times_us[-1])
    batch.doubles.append(batch.doubles[-1])


@pytest.mark.parametrize(
    "alter",
    [
        swap,
        repeat,
        lambda batch: batch.doubles.__setitem__(0, 1.75),
        lambda batch: batch.doubles.pop(),
        lambda batch: batch.Clear(),
    ],
)
def test_altered_samples_are_refused_and_another_node_is_asked(
    world: World, alter: Callable[[Any], object]
) -> None:
    def lie(method: str, answer: Any) -> Any:
        if method == "TwinService.GetHistory":
            alter(answer.updates[0].operation.record.batches[0])
        return answer

    world.liar.lie = lie
    span = (EIGHT_US, EIGHT_US + 2 * HOUR_US)
    with world.connected() as ledger, pytest.raises(LedgerError, match="hour 2023-11-15T08") as bad:
        ledger.twins.samples("pump-7", "flow", *span)
    assert bad.value.code is Code.ANSWER_UNPROVEN
    with world.connected(world.liar, world.other) as ledger:
        assert ledger.twins.samples("pump-7", "flow", *span) == FLOW


def test_pruned_samples_are_named_by_their_hour(world: World) -> None:
    world.liar.refuse = lambda method, _: Refusal("PRUNED") if "GetHistory" in method else None
    with world.connected() as ledger, pytest.raises(LedgerError, match=r"T09:00Z are gone") as gone:
        ledger.twins.samples("pump-7", "flow", EIGHT_US + HOUR_US, EIGHT_US + 2 * HOUR_US)
    assert gone.value.code is Code.PRUNED


def readings(count: int) -> list[str]:
    """Returns the lines of a machine's log: five minutes apart, and once an hour back."""
    chance, start = random.Random(1), datetime(2013, 12, 2, 21, 15)  # noqa: DTZ001 - as in the log
    minutes = [5 * n - (60 if n > count // 2 else 0) for n in range(count)]
    return [f"{start + timedelta(minutes=each)},{chance.uniform(2, 108)}" for each in minutes]


@pytest.mark.parametrize("count", [60, pytest.param(22_695, marks=pytest.mark.full)])
def test_an_interrupted_import_is_resumed_and_comes_back_exactly(world: World, count: int) -> None:
    lines, record = readings(count), ["record", "machine", f"log-{count}", "--csv", "-"]
    assert "--zone" in world.run(*record, text="\n".join(lines[:7])).stderr
    record += ("--zone", "UTC")
    lines[7] = lines[6]  # a sample that the machine reported twice
    assert "Recorded 7 samples" in world.run(*record, text="\n".join(lines[:7])).stdout
    resumed = world.run(*record, text="\n".join(["timestamp,value", *lines])).stdout
    assert f"Recorded {count - 7:,} samples" in resumed
    assert "Skipped 7 samples" in resumed
    printed = world.run("samples", "machine", f"log-{count}").stdout
    assert printed.replace("T", " ").replace("Z", "").splitlines()[1:] == lines
    assert world.run(*record, text=printed).stdout.startswith(f"Skipped {count:,} samples")


@pytest.mark.full
@pytest.mark.skipif(not READINGS.exists(), reason="the machine's readings are not at hand")
def test_the_file_of_a_real_machine_comes_back_exactly_and_in_order(world: World) -> None:
    recorded = world.run(
        "record", "machine", "temperature", "--csv", str(READINGS), "--zone", "UTC"
    )
    assert "Recorded 22,695 samples" in recorded.stdout
    printed = world.run("samples", "machine", "temperature").stdout
    lines = printed.replace("T", " ").replace("Z", "").splitlines()
    assert lines[1:] == READINGS.read_text().splitlines()[1:]


def test_one_value_is_dated_now_and_fills_one_line_of_the_history(world: World) -> None:
    assert world.run("record", "pump-8", "level", "-4.5").exit_code == 0
    assert world.run("samples", "pump-8", "level", "--from", "now-1h").stdout.endswith("Z,-4.5\n")
    assert "1 sample of pump-8's level" in world.run("history", "pump-8").stdout.splitlines()[-1]
    assert "Did you mean '--csv'" in world.run("record", "pump-8", "level", "--cvs").stderr


def column(*cells: str, day: int = 1) -> str:
    return "".join(f"2020-01-0{day}T08:0{n}Z,{cell}\n" for n, cell in enumerate(cells))


def recorded(world: World, twin: str, series: str, text: str, *options: str) -> list[Any]:
    done = world.run("record", twin, series, "--csv", "-", *options, text=text)
    assert done.exit_code == 0, done.stderr
    with world.connected() as ledger:
        return list(ledger.twins.samples(twin, series).values)


def test_a_model_of_strings_or_an_enum_takes_the_cells_as_they_were_written(world: World) -> None:
    members = [{"name": "None", "enumValue": 0}, {"name": "True", "enumValue": 1}]
    schemas = {
        "code": "string",
        "forced": "string",
        "alarm": {"@type": "Enum", "valueSchema": "integer", "enumValues": members},
    }
    contents = [{"@type": "Telemetry", "name": name, "schema": it} for name, it in schemas.items()]
    with world.connected() as ledger:
        model_id = "dtmi:utility:Panel;1"
        ledger.models.add(interface(*contents, model_id=model_id))
        ledger.twins.create("panel", model=model_id)
    cells = ["True", "0071", "None", "1 234", "12 bar", "true"]
    assert recorded(world, "panel", "code", column(*cells, '"""a b"""')) == [*cells, "a b"]
    assert recorded(world, "panel", "forced", column("True"), "--force") == ["True"]
    assert recorded(world, "panel", "alarm", column("None", "True", "1")) == [0, 1, 1]

    writer = Identity.generate("utility/writer")
    writer.save(world.folder / "writer")
    with world.connected() as ledger:
        ledger.identities.admit(writer.name, writer.public_key, Role.DEVICE)
        ledger.access.revoke("panel", f"identity:{writer.name}", [Permission.READ])
        ledger.access.grant("panel", f"identity:{writer.name}", [Permission.WRITE])
    profile = world.folder / "writer.toml"
    replace(trusting(world.other), key=world.folder / "writer").save(profile)
    blind = ["twin", "record", "panel", "forced", "--csv", "-", "--force", f"--profile={profile}"]
    assert CliRunner().invoke(root, blind, input=column("False", day=2)).stderr == ""
    with world.connected() as ledger:
        assert ledger.twins.samples("panel", "forced").values == ["True", "False"]


def test_a_series_of_texts_is_continued_with_texts_and_a_new_one_gets_booleans(world: World):
    words = column("True", "False")
    assert recorded(world, "machine", "new", words) == [True, False]
    assert recorded(world, "machine", "old", words, "--text") == ["True", "False"]
    assert recorded(world, "machine", "old", words) == ["True", "False"]
    assert recorded(world, "machine", "old", column("True", day=2))[2:] == ["True"]
    assert recorded(world, "machine", "old", "t;v\n2020-01-03T00:00Z;True\n")[3:] == ["True"]
    assert recorded(world, "machine", "old", column("true", day=4))[4:] == [True]
    assert len(recorded(world, "machine", "old", words)) == 5


def test_a_file_of_gaps_does_not_put_texts_among_numbers(world: World) -> None:
    recorded(world, "machine", "level", column("1.5"))
    done = world.run("record", "machine", "level", "--csv", "-", text=column("NULL", day=2))
    assert (done.exit_code, "only gaps" in done.stderr) == (1, True)


@pytest.mark.parametrize("cells", [("True", "False"), ("None", "None"), ('"1,234"', '"1,5"')])
def test_a_file_that_was_recorded_as_texts_verifies_without_an_option(world: World, cells) -> None:
    series, proof = f"text-{cells[0][1]}", world.folder / f"{cells[0][1]}.proof"
    recorded(world, "machine", series, column(*cells), "--text")
    span = ("--from", "2020-01-01T08:00Z", "--to", "2020-01-01T09:00Z")
    world.run("totals", "machine", series, *span, "--hourly", "--proof", str(proof))
    chain_id = world.liar.node.genesis.chain_id.hex()
    verify = ["verify", str(proof), "--chain-id", chain_id, "--samples", "-", "--json"]
    done = CliRunner().invoke(root, verify, input=column(*cells))
    assert (done.exit_code, "are read as texts" in done.stdout) == (0, True)
    altered = CliRunner().invoke(root, verify, input=column(cells[0], "Low"))
    assert (altered.exit_code, json.loads(altered.stderr)["proven"]) == (1, False)


def test_a_failed_import_names_its_line(world: World) -> None:
    record = ("record", "pump-9", "flow", "--csv", "-", "--force")
    assert (
        "line 2: a sample"
        in world.run(*record, text="2013-01-01T00:00Z,1\n2999-01-01T00:00Z,2").stderr
    )
    assert (
        "stopped at line 2 of standard input"
        in world.run(*record, text="t,v\n2013-01-01T00:00Z,1").stderr
    )


@pytest.mark.full
def test_histories_and_watches_of_the_largest_records_come_in_bounded_messages(world: World):
    node, count = world.liar.node, 10_000  # 10 MB, more than a page
    large = Samples(range(EIGHT_US, EIGHT_US + count), [random.Random(0).randbytes(1_000)] * count)
    with connect_sync(profile=Profile.of_genesis(node.genesis), identity=world.admin) as ledger:
        created = ledger.twins.create("camera")
        versions = range(2, 2 + len(ledger.twins.record("camera", {"image": large})))
        assert ledger.twins.samples("camera", "image") == large
        assert [each.version for each in ledger.twins.history("camera")] == [1, *versions]
        watched = islice(ledger.watch("camera", after=created.cursor), len(versions))
        assert [each.version for each in watched] == [*versions]
    chain = node.node.resources.stores.chain
    with chain.snapshot() as state:
        page = Updates(chain).history(state, TwinId("camera"), 1, 500)
    assert len(page) < len(versions)
