"""Totals on real nodes: proven offline, kept when the samples are pruned, and hidden by policy."""

import asyncio
import csv
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain
from tests.support.cli.pages import DOCS
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import batch, record
from tests.support.nodes.joining import (
    eventually,
    folder_for,
    member_with_keys,
    with_the_chain_of,
)
from tests.support.nodes.single_node import SingleNode
from tests.support.readings import READINGS
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    Ledger,
    LedgerError,
    Permission,
    Profile,
    Role,
    connect,
    proofs,
)
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import IdentityName

REPEATED_HOUR = "2014-01-07T02:00Z"
"""The file steps back to this hour, which so has two batches."""

Sample = tuple[int, float]


@dataclass(frozen=True)
class User:
    """Somebody at a command line, with an admin's profile."""

    folder: Path
    chain_id: str

    @classmethod
    def of(cls, folder: Path, genesis: Genesis, identity: Identity) -> "User":
        identity.save(folder / "admin.key")
        replace(Profile.of_genesis(genesis), key=folder / "admin.key").save(folder / "profile.toml")
        return cls(folder, genesis.chain_id.hex())

    def totals(self, words: str) -> Result:
        profile = ["--profile", str(self.folder / "profile.toml")]
        return CliRunner().invoke(root, ["twin", "totals", *words.split(), *profile])

    def proof(self, words: str, name: str) -> Path:
        done = self.totals(f"{words} --proof {self.folder / name}")
        assert done.exit_code == 0, done.output
        return self.folder / name

    def verify(self, proof: Path, *options: object) -> Result:
        words = ["verify", proof, "--chain-id", self.chain_id, *options]
        return CliRunner().invoke(root, list(map(str, words)))

    def check(self, proof: Path, lines: list[str]) -> Result:
        (self.folder / "samples.csv").write_text("".join(lines))
        return self.verify(proof, "--samples", self.folder / "samples.csv")


# The readings of a real machine, on a node that has pruned them.


def readings() -> list[Sample]:
    with READINGS.open(newline="") as file:
        rows = list(csv.reader(file))[1:]
    times = (datetime.fromisoformat(time).replace(tzinfo=UTC) for time, _ in rows)
    return [(int(t.timestamp()) * 10**6, float(row[1])) for t, row in zip(times, rows, strict=True)]


def batches(samples: list[Sample]) -> list[list[Sample]]:
    """Cuts at every hour, and where the time steps back."""
    cut = [samples[:1]]
    for sample in samples[1:]:
        last_us = cut[-1][-1][0]
        if sample[0] < last_us or sample[0] // HOUR_US != last_us // HOUR_US:
            cut.append([])
        cut[-1].append(sample)
    return cut


def record_all(chain: Chain, samples: list[Sample]) -> None:
    """Records the samples, and adds enough empty blocks that theirs may be pruned."""
    made = [batch("temperature", *zip(*each, strict=True)) for each in batches(samples)]
    operations = [op.create_twin("machine")]
    operations += [record("machine", *made[at : at + 500]) for at in range(0, len(made), 500)]
    blocks = [[chain.sign(height, each)] for height, each in enumerate(operations, start=1)]
    blocks += [[]] * 1_050
    bodies = [encode_body(TIME_US + h * BLOCK_US, each) for h, each in enumerate(blocks, start=1)]
    chain.extend([(EntryKind.BLOCK, body) for body in bodies])


@asynccontextmanager
async def pruned_node(folder: Path, samples: list[Sample]) -> AsyncIterator[Genesis]:
    members = [member_with_keys(folder / "node", "utility")]
    chain = Chain.create(folder / "made", members=members, lifetime_us=5 * BLOCK_US)
    record_all(chain, samples)
    chain.close()
    settings = "snapshot_every = 1000\nkeep_blocks = 1"
    runner = folder_for(folder / "node", "utility", chain, members, settings)
    await with_the_chain_of(runner, folder / "made").start()
    try:
        await eventually(lambda: runner.live.resources.stores.log.oldest > 5)
        yield chain.genesis
    finally:
        await runner.stop()


async def compare_every_hour(ledger: Ledger, samples: list[Sample]) -> None:
    with refused(Code.PRUNED):
        await ledger.block(2)
    with pytest.raises(LedgerError, match=r"PRUNED.* in the hour 2013-12-02T21:00Z are gone"):
        await ledger.twins.samples("machine", "temperature")
    start, end = (samples[at][0] // HOUR_US * HOUR_US for at in (0, -1))
    hours = ledger.twins.hourly_totals("machine", "temperature", start, end + HOUR_US)
    by_hour = groupby(samples, key=lambda sample: sample[0] // HOUR_US)
    for hour, (_, group) in zip([each async for each in hours], by_hour, strict=True):
        values = [value for _, value in group]
        assert (hour.count, hour.min, hour.max) == (len(values), min(values), max(values))
        assert hour.sum == pytest.approx(sum(values), rel=1e-14)
    whole = await ledger.twins.totals("machine", "temperature", start, end + HOUR_US)
    assert whole.count == len(samples) == 22_695
    assert whole.mean == pytest.approx(sum(value for _, value in samples) / 22_695, rel=1e-12)


async def proofs_of_a_pruned_node(folder: Path) -> tuple[User, Path, Path, Path]:
    samples, identity = readings(), Identity(ADMIN.identity, ADMIN.key)
    async with pruned_node(folder, samples) as genesis:
        async with connect(profile=Profile.of_genesis(genesis), identity=identity) as ledger:
            await compare_every_hour(ledger, samples)
        user = User.of(folder, genesis, identity)
        ranges = {
            "hour": f"--from {REPEATED_HOUR} --to 2014-01-07T03:00Z",
            "january": "--from 2014-01-01T00:00Z --to 2014-02-01T00:00Z --hourly",
            "all": "--from 2013-10-30T22:00Z --to 2014-03-02T01:00Z",
        }
        hour, january, everything = [
            await asyncio.to_thread(user.proof, f"machine temperature {words}", name)
            for name, words in ranges.items()
        ]
    return user, hour, january, everything


@pytest.mark.full
@pytest.mark.skipif(not READINGS.exists(), reason="the machine's readings are not at hand")
def test_totals_verify_offline_after_pruning_and_one_wrong_sample_is_found(tmp_path: Path):
    user, hour, january, everything = asyncio.run(proofs_of_a_pruned_node(tmp_path))
    assert "exactly 24 samples of machine's temperature" in user.verify(hour).stdout
    assert (
        json.loads(user.verify(everything, "--json").stdout)["facts"]["totals"]["count"] == 22_695
    )
    independent = [sys.executable, str(DOCS / "formats/verify.py"), str(everything), user.chain_id]
    assert "count 22695" in subprocess.check_output(independent, text=True)

    lines = READINGS.read_text().splitlines(keepends=True)
    assert "NOT CHECKED: its 13,755 samples with other dates" in user.check(january, lines).stdout
    assert "NO_HOURLY_TOTALS" in user.check(everything, lines).stderr
    at = next(at for at, line in enumerate(lines) if line.startswith("2014-01-07 02:30"))
    before, line, after = lines[:at], lines[at], lines[at + 1 :]
    for changed, fault in (
        ([line.replace("\n", "1\n")], "a time, a value or the order was altered"),
        ([line.replace(":00,", ":01,")], "a time, a value or the order was altered"),
        ([], "1 sample is missing (23 instead of 24)"),
        ([line, line], "1 sample is too many (25 instead of 24)"),
    ):
        done = user.check(january, [*before, *changed, *after])
        assert done.exit_code == 1
        assert f": in the hour from {REPEATED_HOUR} {fault}." in done.stderr


# A few samples, on one node for all the other tests.

START = 1_577_836_800_000_000
"""The beginning of 2020."""


@dataclass(frozen=True)
class World:
    node: SingleNode
    user: User
    reader: Identity
    """It may read the series flow, and nothing else."""

    def connected(self, identity: Identity | None = None, *, verify: bool = True) -> Any:
        identity = identity or Identity(self.node.admin.identity, self.node.key)
        profile = Profile.of_genesis(self.node.genesis)
        return connect(profile=profile, identity=identity, verify=verify)


async def fill(world: World) -> None:
    key = world.reader.key.public_key
    async with world.connected() as ledger:
        await ledger.submit(
            op.admit_identity(world.reader.name, key, Role.DEVICE),
            op.create_twin("pump", set={"speed": 1}),
            record(
                "pump",
                batch("flow", [START + 1, START + 2], [1.5, 2.5]),
                batch("secret", [START + 3], ["on"]),
            ),
            record("pump", batch("flow", [START + DAY_US], [8])),
            record("pump", batch("secret", [START + 4], ["off"])),
        )
        await ledger.access.revoke("pump", "everyone:device", [Permission.READ])
        await ledger.access.grant("pump", "everyone", [Permission.READ], path="telemetry/flow")


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("totals")
    with SingleNode(folder) as node:
        user = User.of(folder, node.genesis, Identity(node.admin.identity, node.key))
        world = World(node, user, Identity(IdentityName("utility/meter"), SigningKey.generate()))
        asyncio.run(fill(world))
        yield world


@pytest.mark.parametrize("verify", [True, False], ids=["proven", "plain"])
def test_a_reader_of_one_series_gets_its_totals_and_nothing_of_another(world: World, verify: bool):
    async def read() -> None:
        async with world.connected(world.reader, verify=verify) as ledger:
            totals = await ledger.twins.totals("pump", "flow", START, START + 100 * DAY_US)
            assert (totals.count, totals.min, totals.max, totals.mean) == (3, 1.5, 8.0, 4.0)
            assert (totals.first_version, totals.last_version) == (2, 3)
            hours = [
                each
                async for each in ledger.twins.hourly_totals(
                    "pump", "flow", START, START + 2 * DAY_US
                )
            ]
            assert [each.count for each in hours] == [2, *[0] * 23, 1, *[0] * 23]
            assert hours[0] == await ledger.twins.totals("pump", "flow", START, START + HOUR_US)
            for series in ("secret", "none"):
                with refused(Code.ACCESS_DENIED, f"telemetry/{series} of pump"):
                    await ledger.twins.totals("pump", series, 0, HOUR_US)
            with refused(Code.ACCESS_DENIED):
                await ledger.prove(proofs.totals("pump", "secret", DAY_US, 2 * DAY_US))
            twin = await ledger.twins.get("pump")
            assert twin.partial
            assert [(each.name, each.count, each.value) for each in twin.series] == [("flow", 3, 8)]
            history = [each async for each in ledger.twins.history("pump")]
            assert "secret" not in str(history)
            if not verify:  # a proof shows a whole transaction or nothing
                assert [len(each.operation.record.batches) for each in history[1:4]] == [1, 1, 0]

    asyncio.run(read())


@pytest.mark.parametrize("verify", [True, False], ids=["proven", "plain"])
def test_a_twin_that_does_not_exist_has_no_totals_of_zero(world: World, verify: bool):
    async def read() -> None:
        async with world.connected(verify=verify) as ledger:
            with refused(Code.TWIN_NOT_FOUND):
                await ledger.twins.totals("pomp", "flow", 0, HOUR_US)

    asyncio.run(read())


def test_totals_come_by_the_months_of_a_zone(world: World):
    async def read() -> list[tuple[int, float]]:
        async with world.connected() as ledger:
            months = ledger.twins.calendar_totals(
                "pump", "flow", date(2019, 12, 1), date(2020, 3, 1), every="1mo", tz="America/Lima"
            )
            return [((each.to_us - each.from_us) // DAY_US, each.sum) async for each in months]

    assert asyncio.run(read()) == [(31, 4.0), (31, 8.0), (29, 0.0)]


DAYS = "--from 2019-12-31 --to 2020-01-03"
FIRST_DAY = "--from 2020-01-01T00:00Z --to 2020-01-02T00:00Z"


@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        (f"pump flow {FIRST_DAY}", 0, "mean     2.0"),
        (f"pump flow {FIRST_DAY} --hourly", 0, "2020-01-01T23:00Z  0"),
        (f"pump flow {FIRST_DAY} --json", 0, '"mean": 2.0'),
        (f"pomp flow {FIRST_DAY} --proof p", 1, "TWIN_NOT_FOUND"),
        (f"pump flow {DAYS} --tz=America/Lima", 0, "from     2019-12-31T00:00-05:00"),
        (f"pump flow {DAYS} --tz=America/Lima --every 1d", 0, "2020-01-01T00:00-05:00  2"),
        (f"pump flow {DAYS} --tz=Asia/Kolkata --every 1d", 1, "a mirror adds up the samples"),
        (f"pump flow {DAYS} --tz=Lima", 2, "not a time zone"),
        (f"pump flow {FIRST_DAY} --every 1d", 2, "--every needs --tz"),
        (f"pump secret {FIRST_DAY}", 0, "samples  2"),
        (f"pump flux {FIRST_DAY}", 1, "pump has no series flux; it has flow and secret."),
        (f"pump speed {FIRST_DAY}", 1, "speed is a property of pump, whose values"),
        ("pump flow --from 2000-01-01T00:00Z --to 2001-01-01T00:00Z", 0, "to 2020-01-02T00:00Z."),
        (
            "pump flow --from 2000-01-01T00:00+05:30 --to 2001-01-01T00:00Z",
            1,
            "use 1999-12-31T18:00Z or 1999-12-31T19:00Z",
        ),
        (
            "pump flow --from 2001-01-01T00:00Z --to 2001-01-01T00:00Z",
            1,
            "must end after it begins",
        ),
        ("pump flow --from 0 --to 2001-01-01T00:00Z --hourly --proof p", 1, "at most 1,000 hours"),
        (f"pump flow --from 0 --to {2**62}", 1, "from 1970 to 9999"),
    ],
)
def test_the_command_shows_totals_or_says_what_is_wrong(
    world: World, words: str, code: int, text: str
):
    done = world.user.totals(words)
    assert done.exit_code == code, done.output
    assert text in done.output


def test_samples_are_checked_whatever_the_type_of_their_numbers_and_the_page_names_them(
    world: World,
):
    user = world.user
    proof = user.proof(
        "pump flow --from 2020-01-01T00:00Z --to 2020-01-03T00:00Z --hourly", "flow.proof"
    )
    lines = [f"{START + 1},1.5\n", f"{START + 2},2.50\n", "2020-01-02,8.0\n"]
    assert "samples.csv holds exactly the recorded samples.\n" in user.check(proof, lines).stdout
    page = user.folder / "page.html"
    assert (
        user.verify(proof, "--samples", user.folder / "samples.csv", "--html", page).exit_code == 0
    )
    assert "sum 12.0, mean 4.0" in page.read_text()
    assert "--samples samples.csv" in page.read_text()
    invented = user.check(proof, [*lines, "2020-01-02T05:10Z,1\n"]).stderr
    assert "2020-01-02T05:00Z 1 sample is too many (1 instead of 0)" in invented
    texts = user.proof(f"pump secret {FIRST_DAY} --hourly", "secret.proof")
    states = [f"{START + 3},on\n", f"{START + 4},off\n"]
    assert user.check(texts, states).exit_code == 0
    assert "after its samples are sorted by time" in user.check(texts, states[::-1]).stdout
    assert user.check(texts, [f"{START + 3},off\n", f"{START + 4},on\n"]).exit_code == 1
    assert "add --drop-repeats" in user.check(texts, [*states, states[0]]).stderr
    options = ("--samples", user.folder / "samples.csv", "--drop-repeats", "--gap", "?")
    lenient = user.verify(texts, *options).stdout
    assert "NOT COUNTED: 1 line with the same time and value" in lenient
    assert "It was read with --gap '?'." in lenient
