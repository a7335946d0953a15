"""Every question about twins, against the records of the chain and the node's own rules.

Each answer must equal the model's, in which hidden values do not exist. So nothing hidden can have
moved an order, a count, a page's end or a menu.
"""

import random
from collections import Counter
from dataclasses import replace
from functools import partial
from itertools import cycle, product, zip_longest
from typing import Any

import pytest
from sqlalchemy import literal, select

from tests.support.execution.chain import START_US
from tests.unit.mirror.reading.world import READERS, TWINS, World, is_number, walk
from twinledger.client.records.receipts import Cursor
from twinledger.client.records.twins import TwinUpdate, origin_from_message
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.queries.rebuilding import ByDeviceTime, Update
from twinledger.mirror.database import schema
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import facets, history, operand_checks, overview, twins
from twinledger.mirror.reading.answers import TwinDetail
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, keys_of, parse_search
from twinledger.mirror.reading.series import ranking, samples
from twinledger.mirror.reading.sql import rights, selecting, sorting

pytestmark = pytest.mark.slow

SEARCHES = (
    *("flow>2", "flow>=2", "flow<2.5", "flow<=0", "flow=2.5", "flow!=2.5", "flow=on", 'flow="2"'),
    *("flow=true", "flow~n", "flow~%", f"flow>{'x' * 70}a", "flow<p", "flow.exists=true"),
    *("flow.exists=false", "telemetry/flow>0", "desired/flow.exists=true", "level>0", "model=a"),
    *("flow.gt.ne=7", "reported/model.exists=true", "owner=maker", "retired=false", "pUMP", ""),
)
PERIODS = (
    (None, None),
    (START_US - 2 * DAY_US, START_US - DAY_US),
    (START_US - 3 * DAY_US + 5 * HOUR_US + 1, START_US - 80 * 60_000_000),
)


def cases(world: World, number: int) -> list[tuple[random.Random, str, int]]:
    """Returns a source of choices, a reader and a height, for each reader in turn.

    In the short suite each database takes half of them.
    """
    result = []
    for index in range(6 * number) if world.thorough else range(world.seed % 2, number, 2):
        choices = random.Random(f"{world.seed} {number} {index}")
        height = choices.randrange(5, world.height) if index // 2 % 2 else world.height
        result.append((choices, READERS[index % len(READERS)], height))
    return result


def visible(world: World, reader: str, height: int) -> list[TwinId]:
    return [twin.twin_id for twin in world.twins(reader, height, EVERY_TWIN)]


def test_the_rules_in_sql_decide_as_the_nodes_code_does(world: World):
    keys = ["reported/flow", "reported/flow.gt", "reported/motor/speed", "telemetry/flow"]
    twin_id, verdicts = schema.twins.c.twin_id, Counter[tuple[bool, ...]]()
    for reader in READERS[1:]:
        node = world.visibility(reader)
        with world.view(reader) as view:
            columns = [rights.reads(view, twin_id, k) for key in keys for k in (key, literal(key))]
            for each, *decided in view.rows(select(twin_id, rights.sees(view, twin_id), *columns)):
                expected = [node.knows(each), *(node.reads(each, k) for k in keys for _ in "12")]
                assert decided == expected, (reader, each)
                verdicts[expected[0], all(expected)] += 1
    assert len(verdicts) == 3, "the world has hidden, partly readable and readable twins"


def sort_key(part: Any) -> tuple[int, Any]:
    value = None if part is None else part.value
    if is_number(value):
        return 0, value
    if isinstance(value, Timestamp):
        return 1, value.us
    if isinstance(value, bool):
        return 2, value
    return (3, value.lower()[:64]) if isinstance(value, str) else (4, 0)


@pytest.mark.parametrize("few", [1, 1_000], ids=["by walking", "by index"])
def test_pages_of_a_filtered_sorted_list_are_those_of_the_first_pages_height(
    world: World, few: int, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(selecting, "FEW", few)
    monkeypatch.setattr(sorting, "FEW_TO_SORT", few)
    monkeypatch.setattr(sorting, "WALK", 1)
    monkeypatch.setattr(operand_checks, "of_condition", lambda *_, **__: ())  # refuses nothing
    monkeypatch.setattr("twinledger.mirror.reading.warnings._require_meant", lambda *_: None)
    for choices, reader, height in cases(world, 13 + (few > 1)):
        text = " ".join(choices.sample(SEARCHES[:-7], 1) + choices.sample(SEARCHES[-7:], 1))
        where = parse_search(choices.choice([text, *text.split(), ""]))
        sign, path = choices.choice(["", "-"]), choices.choice(["id", "flow", "flow", "level"])
        expected = sorted(
            world.twins(reader, height, where), key=lambda t: t.twin_id, reverse=bool(sign)
        )
        parts = {t.twin_id: world.part(reader, height, t.twin_id, path) for t in expected}
        expected.sort(key=lambda twin: sort_key(parts[twin.twin_id]), reverse=bool(sign))
        expected.sort(key=lambda twin: sort_key(parts[twin.twin_id])[0])
        with world.view(reader, height) as view:
            listed = walk(twins.page, view, where, sort=sign + path, columns=[path], limit=4)
        assert [(t.id, t.model, t.owner, t.version, t.retired) for t in listed] == [
            (t.twin_id, t.model, t.owner, t.version, t.retired) for t in expected
        ], (reader, height, where, sign + path)
        assert {t.id: t.values[path].value for t in listed if t.values} == {
            twin_id: part.value for twin_id, part in parts.items() if part
        }


def test_every_operator_counts_the_twins_that_the_model_counts(world: World):
    searches = cycle(SEARCHES if world.thorough else SEARCHES[world.seed % 2 :: 2])
    for text, (_, reader, height) in zip(searches, cases(world, len(SEARCHES)), strict=False):
        with world.view(reader, height) as view:
            counted = twins.count(view, parse_search(text))
        assert counted == len(world.twins(reader, height, parse_search(text))), (text, reader)


def content(detail: TwinDetail) -> dict[str, Any]:
    return {
        **{each.key: (repr(each.value), each.origin) for each in detail.properties},
        **{f"relationship/{each.name}/{each.target_id}": each.origin for each in detail.outgoing},
        **{
            each.last.key: (each.last.value, each.count, each.earliest_us, each.last.time_us)
            for each in detail.series
        },
    }


def expected_content(parts: dict[str, Any]) -> dict[str, Any]:
    def summary(key: str, part: Any) -> Any:
        if key.startswith("telemetry"):
            return part.value, part.count, part.earliest_us, part.latest_us
        return part.origin if key.startswith("relationship") else (repr(part.value), part.origin)

    return {key: summary(key, part) for key, part in parts.items()}


def test_a_twin_at_a_height_has_the_readable_records_of_that_height(world: World):
    for choices, reader, height in cases(world, 10):
        known = visible(world, reader, height)
        twin_id = choices.choice(known[:3])
        with world.view(reader, height) as view:
            detail = twins.get(view, twin_id)
        parts = world.parts(reader, height, twin_id)
        assert content(detail) == expected_content(parts)
        assert detail.partial == (parts != world.parts(READERS[0], height, twin_id))
        assert [link.source_id for link in detail.incoming] == [
            each
            for each in known
            if f"relationship/feeds/{twin_id}" in world.parts(reader, height, each)
        ]
        origins = {u.version: u.origin for u in world.updates if u.twin_id == twin_id}
        written: list[Any] = [
            *detail.properties,
            *detail.outgoing,
            *(s.last for s in detail.series),
        ]
        for value in written:
            assert value.origin == origin_from_message(origins[value.version or 0])
        assert to_json(detail)["id"] == twin_id


def rebuilt(world: World, reader: str, height: int, twin_id: TwinId, time_us: int) -> Any:
    """Returns a twin's readable parts at a time, as the SDK rebuilds them from its history."""
    replay = ByDeviceTime(twin_id, time_us)
    for each in world.updates:
        if each.twin_id == twin_id and each.origin.cursor.height <= height:
            origin = origin_from_message(each.origin)
            replay.add(Update(each.version, each.operation, each.operation_index, origin))
    twin = replay.twin()
    assert twin is not None
    return world.readable(reader, twin_id, [(leaf.key, leaf.record) for leaf in twin.leaves])


def test_twins_at_an_effective_time_are_those_that_the_sdk_rebuilds(world: World):
    for choices, reader, height in cases(world, 6):
        time_us = START_US - choices.randrange(30) * 80 * 60_000_000
        known = visible(world, reader, height)
        parts = {each: rebuilt(world, reader, height, each, time_us) for each in known}
        twin_id = max(known, key=lambda each: len(parts[each]))
        with world.view(reader, height) as view:
            detail = twins.get(view, twin_id, time_us=time_us)
            points = twins.values_at(
                view, "flow", twin_ids=choices.choice([None, TWINS]), time_us=time_us
            )
        assert content(detail) == expected_content(parts[twin_id])
        assert {each: (point.key, point.value) for each, point in points.items()} == {
            each: (key, parts[each][key].value)
            for each, key in product(known, reversed(keys_of("flow")))
            if key in parts[each]
        }


def test_a_hidden_twin_is_refused_like_a_missing_one_by_every_question(world: World):
    reader, twin_id = next(
        pair for pair in product(READERS, TWINS) if not world.visibility(pair[0]).knows(pair[1])
    )
    questions: list[Any] = [twins.get, history.of_twin, facets.span]
    questions += [partial(each, path="flow") for each in (samples.page, samples.chart)]
    with world.view(reader) as view:
        for question in questions:
            with pytest.raises(LedgerError) as refusal:
                question(view, twin_id)
            assert (refusal.value.code, refusal.value.detail) == (Code.TWIN_NOT_FOUND, twin_id)


def test_a_history_is_redacted_as_by_the_node_and_has_the_readable_old_and_new_values(world: World):
    for choices, reader, height in cases(world, 5):
        twin_id, node = choices.choice(visible(world, reader, height)), world.visibility(reader)
        with world.view(reader, height) as view:
            entries = walk(history.of_twin, view, twin_id, limit=6)[::-1]
        own = [
            u for u in world.updates if u.twin_id == twin_id and u.origin.cursor.height <= height
        ]
        expected = [TwinUpdate.from_message(node.update(u)) for u in own]
        for entry, update, following in zip_longest(entries, expected, expected[1:]):
            assert replace(entry.update, cursor=update.cursor) == update
            goes_on = following is not None and following.cursor == update.cursor
            assert (entry.update.cursor < update.cursor) == goes_on
        held: dict[str, Any] = {}
        for change in (each for entry in entries for each in entry.changes if "/" in each.key):
            assert (change.had_value, change.old) == (
                change.key in held,
                held.pop(change.key, None),
            )
            held |= {} if change.removed else {change.key: change.new}
        parts = world.parts(reader, height, twin_id)
        assert held == {key: part.value for key, part in parts.items() if hasattr(part, "section")}


def test_the_stream_has_what_a_watch_has_however_it_is_cut(
    world: World, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(history, "PAGE_MAX", 7)
    monkeypatch.setattr(history, "BLOCKS_EXAMINED", 3)
    for reader, bytes_max in (("utility/admin", 1_500), ("maker/device", 1 << 20)):
        monkeypatch.setattr(history, "BYTES_MAX", bytes_max)
        node, cursor, streamed = world.visibility(reader), Cursor(0, 0), list[TwinUpdate]()
        with world.view(reader) as view:
            while cursor != history.updates_after(view, None).cursor:
                batch = history.updates_after(view, cursor, twin_ids=[TWINS[0]], prefix="tank")
                streamed, cursor = [*streamed, *batch.updates], batch.cursor
            newest = [entry.update for entry in history.recent(view, limit=2)]
        readable = [node.update(u) for u in world.updates if node.knows(TwinId(u.twin_id))]
        expected = [
            (u.twin_id, u.version, u.operation) for u in readable if u.HasField("operation")
        ]
        assert batch.complete
        assert [(u.twin_id, u.version, u.operation) for u in newest] == expected[:-3:-1]
        assert [(u.twin_id, u.version, u.operation) for u in streamed] == [
            each for each in expected if each[0] == TWINS[0] or each[0].startswith("tank")
        ]


def readings(world: World, case: tuple[str, int, TwinId], key: str, period: Any) -> list[Any]:
    reader, height, twin_id = case
    rows = world.readings(height, twin_id, key)
    start, end = period[0] or 0, period[1] or 2 * START_US
    readable = world.visibility(reader).reads(twin_id, key)
    return [row for row in rows if start <= row[0] < end and readable]


def statistics(numbers: list[float]) -> tuple[float, ...]:
    return len(numbers), min(numbers), max(numbers), sum(numbers), sum(numbers) / len(numbers)


def test_samples_their_buckets_and_their_authors_are_those_that_were_recorded(world: World):
    for choices, reader, height in cases(world, 15):
        twin_id, key = (
            choices.choice(visible(world, reader, height)),
            choices.choice(keys_of("flow")),
        )
        period, every_us = (
            choices.choice(PERIODS),
            choices.choice([7 * 60_000_000, 3 * HOUR_US, DAY_US]),
        )
        rows = readings(world, (reader, height, twin_id), key, period)
        bounds: Any = {"from_us": period[0], "to_us": period[1]}
        with world.view(reader, height) as view:
            listed = walk(samples.page, view, twin_id, key, limit=3, **bounds)
            chart = samples.chart(view, twin_id, key, steps=Steps(every_us), **bounds)
        assert [(s.time_us, s.value, s.version, s.authors) for s in listed] == rows
        buckets: dict[int, list[float]] = {}
        numeric = [row for row in rows if is_number(row[1])]
        booleans = [] if numeric else [row for row in rows if isinstance(row[1], bool)]
        assert chart.boolean == bool(booleans)
        for time_us, value, *_ in numeric or booleans:
            buckets.setdefault(time_us - time_us % every_us, []).append(float(value))
        assert [(b.from_us, b.count, b.min, b.max, b.sum, b.mean) for b in chart.buckets] == [
            (start, *statistics(numbers)) for start, numbers in buckets.items()
        ]


def test_a_ranking_orders_the_readable_numbers_of_a_period(world: World):
    for index, (choices, reader, height) in enumerate(cases(world, 6)):
        by, period = choices.choice(list(ranking.Statistic)[:-1]), PERIODS[index % 3]
        where, path = (
            parse_search(choices.choice(["", "model=a"])),
            choices.choice(["flow", "telemetry/flow"]),
        )
        expected: list[Any] = []
        for twin in world.twins(reader, height, where):
            parts = world.parts(reader, height, twin.twin_id)
            key = next((key for key in keys_of(path) if key in parts), "")
            rows = readings(world, (reader, height, twin.twin_id), key, period)
            if numbers := [row[1] for row in rows if is_number(row[1])]:
                authors = tuple(sorted({author for row in rows for author in row[3]}))
                expected.append((twin.twin_id, *statistics(numbers), authors))
        expected.sort(key=lambda row: -row[1 + ["count", "min", "max", "sum", "mean"].index(by)])
        with world.view(reader, height) as view:
            ranked = ranking.rank(
                view, path, where, from_us=period[0], to_us=period[1], by=by, limit=4
            )
        assert ranked.total == len(expected)
        assert [
            (t.id, t.count, t.min, t.max, t.sum, t.mean, t.reporters.authors) for t in ranked.twins
        ] == expected[:4]


def test_menus_spans_and_counts_know_only_what_is_readable(world: World):
    for reader in READERS[:: 1 if world.thorough else 4]:
        known = world.twins(reader, world.height, EVERY_TWIN)
        parts = [world.parts(reader, world.height, twin.twin_id) for twin in known]
        series = [part for each in parts for key, part in each.items() if key.startswith("tele")]
        links = [key for each in parts for key in each if key.startswith("relationship")]
        with world.view(reader) as view:
            models, quantities = facets.models_in_use(view), facets.quantities(view)
            counts, span = overview.overview(view, Progress()).counts, facets.span(view)
        assert {each.model: each.twins for each in models} == Counter(t.model for t in known)
        assert {each.key for each in quantities} == {key for p in parts for key in p} - {*links}
        assert (counts.twins, counts.relationships) == (len(known), len(links))
        assert (counts.series, counts.samples) == (len(series), sum(s.count for s in series))
        assert span is not None
        assert span.earliest_us <= min(each.earliest_us for each in series)
