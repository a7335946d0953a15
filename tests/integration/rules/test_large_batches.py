"""Every sender of samples gets past RULE_TOO_COSTLY, and accounts for a sample that is rejected."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.nodes.previewing import Site
from tests.support.nodes.single_node import SingleNode
from twinledger.client import RecordingError, Samples, SyncLedger
from twinledger.connectors import Reading, read_rejections
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.twins.series.corrections import SampleChange

BEGIN_US = 1_700_000_000_000_000 // HOUR_US * HOUR_US
RULES = (
    'rule up for model "Pair" when telemetry.a > 0 then raise up(telemetry.a)',
    'rule torn for model "Pair" when telemetry.a != telemetry.b then raise torn',
    'rule sane for model "Pair" require !has(telemetry.a) || telemetry.a >= 0',
)
COUNT = 700
"""Every other of so many rows fires a rule, which is too much for one transaction."""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("batches")) as node:
        site = Site(node)
        site.upgrade()
        with site.sync() as ledger:
            for text in RULES:
                ledger.rules.accept(ledger.rules.add(text).id)
        yield site


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An import writes the rows that it left out into the working folder."""
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def ledger(site: Site) -> Iterator[SyncLedger]:
    with site.sync() as connected:
        yield connected


@pytest.fixture
def twin(site: Site, ledger: SyncLedger) -> str:
    ledger.twins.create(twin_id := site.new_id(), model="Pair")
    return twin_id


def zigzag(count: int = COUNT, step_s: int = 1, bad: tuple[int, ...] = ()) -> Samples:
    times_us = [BEGIN_US + n * step_s * SECOND_US for n in range(count)]
    return Samples(times_us, [-1.0 if n in bad else float(n % 2 * n) for n in range(count)])


def table(site: Site, twin: str, samples: Samples) -> object:
    lines = [f"{Timestamp(time_us).isoformat()},{value},{value}\n" for time_us, value in samples]
    return site.file(f"{twin}.csv", "time,a,b\n" + "".join(lines))


def events(ledger: SyncLedger, twin: str) -> list[tuple[str, int]]:
    """Returns the names and times of a twin's events, in their order."""
    ledger.linearize()
    raised = (each.operation.raise_event for each in ledger.twins.history(twin))
    return [(each.name, each.observed_at_us) for each in raised if each.name]


def ups(samples: Samples) -> list[tuple[str, int]]:
    return [("up", time_us) for time_us, value in samples if value > 0]


def through_outbox(site: Site, folder, twin: str, samples: Samples) -> None:
    async def send() -> None:
        async with site.outbox(folder) as outbox:
            await outbox.put([Reading(twin, it, *each) for each in samples for it in "ab"])
            await outbox.flush()

    asyncio.run(send())


def send(how: str, site: Site, ledger: SyncLedger, folder, twin: str, samples: Samples) -> None:
    if how == "record":
        ledger.twins.record(twin, {"a": samples, "b": samples})
    elif how == "batcher":
        with ledger.twins.batcher() as batcher:
            batcher.record(twin, {"a": samples, "b": samples})
    elif how == "import":
        site.type("import", table(site, twin, samples), "--twin", twin, "--yes", "--skip-refused")
    else:
        through_outbox(site, folder, twin, samples)


@pytest.mark.parametrize(
    ("how", "step_s"),
    [
        ("record", 1),
        ("import", 1),
        *(pytest.param(it, 900, marks=pytest.mark.full) for it in ("record", "import", "outbox")),
        *(pytest.param(it, 1, marks=pytest.mark.full) for it in ("batcher", "outbox")),
    ],
)
def test_a_costly_batch_is_recorded_once_in_order_and_in_whole_rows(
    site, ledger, twin, tmp_path, how, step_s
):
    samples = zigzag(step_s=step_s)
    send(how, site, ledger, tmp_path, twin, samples)
    assert events(ledger, twin) == ups(samples)
    assert ledger.twins.samples(twin, "a") == ledger.twins.samples(twin, "b") == samples


@pytest.mark.parametrize("how", ["batcher", "import", "outbox"])
def test_the_samples_around_one_that_a_rule_rejects_are_recorded(site, ledger, twin, tmp_path, how):
    samples = zigzag(12, bad=(4, 5, 9))
    bad = [each for each in samples if each[1] < 0]
    if how == "batcher":
        with pytest.raises(RecordingError) as raised:
            send(how, site, ledger, tmp_path, twin, samples)
        lost = raised.value.unrecorded
        assert [(it.series, *it.samples) for it in lost] == [("a", each) for each in bad]
        assert f"at the sample of {Timestamp(bad[1][0]).isoformat()}" in lost[1].error.detail
    else:
        send(how, site, ledger, tmp_path, twin, samples)
    if how == "import":
        left_out = (tmp_path / f"{twin}.csv.refused.csv").read_text()
        assert [Timestamp(time_us).isoformat() in left_out for time_us, _ in samples] == [
            each in bad for each in samples
        ]
    if how == "outbox":
        kept = [(it.name, it.count) for it in read_rejections(tmp_path / "outbox.db")]
        assert kept == [("a", 3)]
    ledger.linearize()
    assert [*ledger.twins.samples(twin, "a")] == [each for each in samples if each not in bad]
    assert ledger.twins.samples(twin, "b") == samples


@pytest.mark.full
def test_commands_name_the_line_that_a_rule_rejects_and_what_is_recorded(site, ledger, twin):
    file = table(site, twin, zigzag(12, step_s=900, bad=(9,)))
    text = " ".join(site.fail("RULE_VIOLATED", "twin", "record", twin, "a", "--csv", file).split())
    assert "That sample is in line 11. It stopped at line 2 of" in text
    assert "No line is recorded." in text
    text = " ".join(site.fail("IMPORT_INCOMPLETE", "import", file, "--twin", twin, "-y").split())
    assert ("it recorded nothing" in text, ".csv, line 11)" in text) == (True, True)


@pytest.mark.full
def test_a_dry_run_takes_as_many_samples_as_the_rules_allow(site, twin):
    text = site.type("twin", "record", twin, "a", "--csv", table(site, twin, zigzag()), "--dry-run")
    assert "utility/up@1" in text


@pytest.mark.full
def test_costly_corrections_are_divided(ledger, twin):
    samples = zigzag(400)
    ledger.twins.record(twin, {"a": Samples(samples.times_us, [0.5] * len(samples))})
    changes = [SampleChange(time_us, 0.5, value) for time_us, value in samples]
    heavy = "when telemetry.a > 0.7 then raise one raise two raise three"
    ledger.rules.accept(ledger.rules.add(f'rule heavy for twin "{twin}" {heavy}').id)
    corrected = ledger.twins.correct_many(twin, "a", changes, reason="a stuck sensor")
    assert (ledger.twins.samples(twin, "a"), len(corrected.receipts) > 1) == (samples, True)
    ones = [time_us for name, time_us in events(ledger, twin) if name == "one"]
    assert ones == [time_us for _, time_us in ups(samples)]
