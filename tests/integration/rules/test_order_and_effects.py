"""Samples reach rules in the order of time, and what a rule cannot see is announced."""

import asyncio
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.user import User
from tests.support.nodes.previewing import Site
from tests.support.nodes.single_node import SingleNode
from twinledger.client import LedgerWarning, Samples, SyncLedger
from twinledger.connectors import Reading
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import HOUR_US, SECOND_US

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

BEGIN_US, MINUTE_US = 1_700_000_000_000_000 // HOUR_US * HOUR_US, 60 * SECOND_US
BOX, LOT, CELL = (f"dtmi:utility:{each};1" for each in ("Box", "Lot", "Cell"))
DEFECTIVE = {"@type": "Property", "name": "defective", "schema": "boolean"}
CONTENTS = {
    BOX: [
        {"@type": "Telemetry", "name": "t", "schema": "double"},
        {"@type": "Property", "name": "due", "schema": "dateTime"},
        DEFECTIVE,
    ],
    LOT: [{"@type": "Relationship", "name": "includes", "target": CELL}, DEFECTIVE],
    CELL: [DEFECTIVE],
}
LATE = "may act falsely or miss a run"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("order")) as node:
        site = Site(node)
        site.upgrade()
        with site.sync() as ledger:
            head = {"@context": "dtmi:dtdl:context;3", "@type": "Interface"}
            ledger.models.add([head | {"@id": it, "contents": CONTENTS[it]} for it in CONTENTS])
            scope = f'for model "{BOX}" and subtypes'
            then = 'then raise warm create "Claim" related by about'
            ledger.rules.add(f"rule warm {scope} when t > 8 for 10m {then}", accept=True)
            ledger.rules.add(f"rule sane {scope} require !has(t) || t >= 0", accept=True)
        yield site


@pytest.fixture
def ledger(site: Site) -> Iterator[SyncLedger]:
    with site.sync() as connected:
        yield connected


@pytest.fixture
def twin(site: Site, ledger: SyncLedger) -> str:
    ledger.twins.create(twin_id := site.new_id(), model=BOX)
    return twin_id


def trip(count: int = 240, step: int = 1) -> Samples:
    """It is too warm in the second quarter of each hour."""
    minutes = range(0, count, step)
    values = [9.0 if 15 <= each % 60 < 30 else 5.0 for each in minutes]
    return Samples([BEGIN_US + each * MINUTE_US for each in minutes], values)


def table(site: Site, twin: str, samples: Samples) -> Path:
    lines = [f"{Timestamp(time_us).isoformat()},{value}\n" for time_us, value in samples]
    return site.file(f"{twin}.csv", "time,t\n" + "".join(lines))


def alarms(ledger: SyncLedger, twin: str) -> list[int]:
    ledger.linearize()
    raised = (each.operation.raise_event for each in ledger.twins.history(twin))
    return [(each.observed_at_us - BEGIN_US) // MINUTE_US for each in raised if each.name]


def warned(call: Callable[..., object], *arguments: Any, **options: Any) -> str:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", LedgerWarning)
        call(*arguments, **options)
    return "\n".join(str(each.message) for each in caught)


@pytest.mark.parametrize("how", ["record", "one by one"])
def test_samples_that_are_given_newest_first_are_sent_oldest_first(ledger, twin, how):
    samples = trip(120, step=5) if how == "one by one" else trip()
    given, one_by_one = {"t": samples[::-1]}, how == "one by one"
    assert LATE not in warned(ledger.twins.record, twin, given, one_by_one=one_by_one)
    assert alarms(ledger, twin) == ([25, 85] if how == "one by one" else [25, 85, 145, 205])
    assert ledger.twins.samples(twin, "t") == samples


def test_samples_keep_their_order_where_no_rule_of_the_second_edition_needs_another(ledger):
    ledger.twins.create("unruled")
    ledger.twins.record("unruled", {"t": trip(30)[::-1]})
    assert ledger.twins.samples("unruled", "t") == trip(30)[::-1]


def test_of_samples_with_one_time_the_last_given_stays_last(ledger, twin):
    given = [(BEGIN_US + 1, 3.0), (BEGIN_US, 2.0), (BEGIN_US + 1, 1.0)]
    ledger.twins.record(twin, {"t": given})
    assert ledger.twins.samples(twin, "t").values == [2.0, 3.0, 1.0]


def test_a_file_that_is_newest_first_fires_and_is_skipped_when_repeated(site, ledger, twin):
    command = ("twin", "record", twin, "t", "--csv", table(site, twin, trip()[::-1]))
    output = site.type(*command)
    assert ("utility/warm@1 fired 4 times" in output, "Warning" in output) == (True, False)
    assert "Skipped 240 samples" in site.type(*command)
    assert ledger.twins.samples(twin, "t") == trip()
    proof, ends = command[-1].with_suffix(".proof"), (BEGIN_US, BEGIN_US + 4 * HOUR_US)
    start, end = (Timestamp(each).isoformat() for each in ends)
    totals = ("twin", "totals", twin, "t", "--from", start, "--to", end)
    site.type(*totals, "--hourly", "--proof", proof)
    verify = ("verify", proof, "--chain-id", ledger.chain_id.hex(), "--samples", command[-1])
    assert "holds exactly the recorded samples" in " ".join(User().type(*verify).split())


def test_an_error_names_the_line_of_a_file_that_is_newest_first(site, ledger, twin):
    samples = trip(60 * 24 * 20, step=60)
    samples.values[-1] = -1.0
    file = table(site, twin, samples[::-1])
    text = " ".join(site.fail("RULE_VIOLATED", "twin", "record", twin, "t", "--csv", file).split())
    ledger.linearize()
    recorded = len(ledger.twins.samples(twin, "t"))
    assert f"That sample is in line 2. It stopped at line {len(samples) + 1 - recorded} of" in text
    assert "The lines with earlier times are recorded." in text


def test_late_samples_under_a_duration_are_warned_of_once(site, ledger, twin):
    samples = trip(60 * 24 * 3, step=30)
    assert LATE not in warned(ledger.twins.record, twin, {"t": samples[-2:]})
    assert warned(ledger.twins.record, twin, {"t": samples[-3:-2]}).count(LATE) == 1
    output = site.type("twin", "record", twin, "t", "--csv", table(site, twin, samples[:-3]))
    assert " ".join(output.split()).count(LATE) == 1
    earlier = table(site, twin, Samples([BEGIN_US - HOUR_US], [5.0]))
    assert LATE in " ".join(site.type("import", earlier, "--twin", twin, "--yes").split())


@pytest.mark.parametrize("count", [240, 480], ids=["one transaction", "several"])
def test_an_outbox_keeps_its_order_and_logs_the_warning(
    site, ledger, twin, tmp_path, caplog, count
):
    async def through_outbox() -> None:
        async with site.outbox(tmp_path) as outbox:
            await outbox.put([Reading(twin, "t", *each) for each in trip(count)[::-1]])
            await outbox.flush()

    asyncio.run(through_outbox())
    is_right = alarms(ledger, twin) == [*range(25, count, 60)]
    assert (is_right, caplog.text.count(LATE)) == ((True, 0) if count == 240 else (False, 1))


def test_late_samples_of_a_twin_that_no_duration_binds_get_no_warning(site, ledger):
    ledger.twins.create(twin := site.new_id())
    ledger.twins.record(twin, {"t": trip(2)[1:]})
    assert LATE not in warned(ledger.twins.record, twin, {"t": trip(1)})


def test_both_rules_are_warned_of_if_one_waits_for_the_effect_of_the_other(ledger):
    def add(name: str, model: str, body: str, **options: Any) -> str:
        return warned(ledger.rules.add, f'rule {name} for model "{model}" when {body}', **options)

    words = "An effect fires no rule"
    assert words not in add("stop", CELL, "defective then raise stop")
    assert words not in add("other", BOX, "defective then raise other")
    assert words not in add("mend", LOT, "!defective then set defective = false on each includes")
    text = add("recall", LOT, "defective then set defective = true on each includes", accept=True)
    assert text.count(words) == 1
    assert 'Give utility/stop a duration, as in "when ... for 1s"' in text
    assert words in warned(ledger.rules.accept, "stop@1")
    assert all(words in " ".join(ledger.rules.pitfalls(each)) for each in ("stop", "recall"))
    assert words not in add("stop", CELL, "defective for 1s then raise stop", accept=True)
    assert words not in " ".join(ledger.rules.pitfalls("recall"))


def test_a_deadline_that_is_typed_as_a_text_fires(site, twin):
    rule = site.file("due.rule", f'rule due for twin "{twin}" when now > due then raise overdue')
    site.type("rule", "add", rule, "--accept")
    output = site.type("twin", "set", twin, "due=2020-01-01T00:00:00Z")
    assert "RULE_FIRED utility/due@1" in output
