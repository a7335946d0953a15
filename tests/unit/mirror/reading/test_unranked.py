"""A ranking accounts for every twin of its filter that the reader may see, and for no other."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, START_US
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.support.twins.build import model, telemetry
from twinledger.client import Identity, Permission, Role
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.reading.answers import Ranking
from twinledger.mirror.reading.filtering.filters import parse
from twinledger.mirror.reading.series import ranking, unranked
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import MigrateTwin

T0 = START_US - 30 * DAY_US
DAY: dict[str, Any] = {"from_us": T0, "to_us": T0 + DAY_US}
OLD, NEW = "dtmi:utility:Meter;1", "dtmi:utility:Meter;2"
TWO = [(T0, 1.0), (T0 + HOUR_US, 2.0)]
GUEST = Identity.generate("maker/guest")


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request: pytest.FixtureRequest) -> Iterator[Mirrored]:
    readings: dict[str, list[Any]] = {
        "good": TWO,
        "closing": [(T0 - DAY_US, 1.0), (T0 + DAY_US, 5.0)],
        "offline": [(T0 - DAY_US, 1.0)],
        "texts": [(T0, "error")],
        "words": [(T0, "n/a")],
        "both": TWO,
    }
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(op.admit_identity(GUEST.name, GUEST.public_key, Role.OPERATOR), by=[MAKER])
        mirrored.run(
            op.register_model(model(OLD, telemetry("energy", "double"))),
            op.register_model(model(NEW, telemetry("kwh", "double"))),
            *(op.create_twin(name, model="Meter") for name in (*readings, "fresh")),
            *(op.record(name, {"kwh": each}) for name, each in readings.items()),
            op.create_twin("modelled", model=NEW),
            op.create_twin("renamed", model=OLD),
            op.record("renamed", {"energy": TWO}),
            op.update_twin("both", set={"kwh": 0}),
            op.create_twin("secret"),
            op.put_content("secret", "reported/kwh", bytes(32), ["member:utility"]),
            op.create_twin("hall"),
            op.put_rule("good", op.rule("everyone", [Permission.READ])),
            op.put_rule("texts", op.rule("everyone", [Permission.READ], path="reported/name")),
            op.put_rule("hall", op.rule("everyone", [Permission.READ], path="reported/name")),
        )
        yield mirrored


def rank(mirrored: Mirrored, *terms: tuple[str, str], who: str = "", **options: Any) -> Ranking:
    with mirrored.database.reading(None) as connection:
        view = View.open(connection, who or "utility/admin", 0)
        return ranking.rank(view, "kwh", parse([*terms]), **DAY, **options)


def reasons(result: Ranking) -> dict[str, tuple[str, ...]]:
    return {each.reason: each.twins for each in result.unranked}


def test_each_twin_without_a_figure_is_named_with_its_reason(mirrored: Mirrored):
    result = rank(mirrored)
    assert [each.id for each in result.twins] == ["good"]
    assert reasons(result) == {
        "shadowed": ("both",),
        "no_numbers": ("texts", "words"),
        "no_values": ("closing", "modelled", "offline"),
        "private": ("secret",),
        "missing": ("fresh", "renamed"),
        "other_kind": ("hall",),
    }
    for each in result.unranked:
        is_warned = any(text.endswith(f": {', '.join(each.twins)}.") for text in result.warnings)
        assert is_warned is (each.reason != "other_kind")
    assert [*unranked.other_kinds_warning(result, "kwh")] == [
        "Not ranked, since their kind has no kwh: 1 twin."
    ]


def test_a_twin_that_a_filter_chose_is_warned_of_whatever_its_kind(mirrored: Mirrored):
    assert reasons(rank(mirrored, ("id", "hall"))) == {"missing": ("hall",)}


def test_a_counter_with_only_a_closing_reading_is_ranked_even_beyond_the_limit(mirrored: Mirrored):
    result = rank(mirrored, by=ranking.Statistic.INCREASE, ascending=True, limit=1)
    assert (result.total, reasons(result)["no_values"]) == (2, ("modelled", "offline"))


def test_a_reader_learns_what_is_hidden_from_it_but_not_what_is_there(mirrored: Mirrored):
    result = rank(mirrored, who=GUEST.name)
    assert reasons(result) == {"unreadable": ("hall", "texts")}
    assert result.warnings == (
        "Not ranked, since this identity may not read their kwh: hall, texts.",
        "Only twins that this identity may see are ranked.",
    )


def test_a_count_that_is_cut_short_says_so(mirrored: Mirrored, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(unranked, "COUNTED_MAX", 1)
    monkeypatch.setattr(unranked, "_NAMED_MAX", 1)
    assert any(
        each.endswith("texts and 1 more, and perhaps others.") for each in rank(mirrored).warnings
    )


@pytest.mark.parametrize("database", DATABASES)
def test_a_twin_whose_series_was_renamed_within_the_period_is_named(request, database):
    with Mirrored(empty_database(request, database)) as mirrored:
        mirrored.run(
            op.register_model(model(OLD, telemetry("energy", "double"))),
            op.register_model(model(NEW, telemetry("kwh", "double"))),
        )
        for name, time_us in (("today", T0), ("long-ago", T0 - DAY_US)):
            mirrored.run(
                op.create_twin(name, model=OLD),
                op.record(name, {"energy": [(time_us, 1.0)]}),
                op.Operation(migrate_twin=MigrateTwin(twin_id=name, model=NEW)),
                op.record(name, {"kwh": [(T0 + HOUR_US, 2.0)]}),
            )
        (warning,) = rank(mirrored, by=ranking.Statistic.SUM).warnings
        assert warning.endswith("another series instead of kwh: today.")


def test_a_migration_that_only_adds_the_ranked_series_is_no_renaming(tmp_path):
    flow = telemetry("flow", "double")
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(
            op.register_model(model(OLD, flow)),
            op.register_model(model(NEW, flow, telemetry("kwh", "double"))),
        )
        mirrored.run(
            op.create_twin("pump", model=OLD),
            op.record("pump", {"flow": [(T0, 1.0)]}),
            op.Operation(migrate_twin=MigrateTwin(twin_id="pump", model=NEW)),
            op.record("pump", {"kwh": [(T0 + HOUR_US, 2.0)]}),
        )
        assert rank(mirrored, by=ranking.Statistic.SUM).warnings == ()
