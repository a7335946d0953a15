"""A question about a few samples reads only the days that it needs."""

from tests.support.execution.chain import signer
from tests.unit.mirror.reading.private.tanks import T0, Site
from twinledger.client import Role
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.reading.series import ranking, samples
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import fleet
from twinledger.mirror.reading.sql.private.log import Log


def test_pages_counters_and_reporters_leave_distant_days_alone(tmp_path, monkeypatch):
    def ask(view):
        log, rare = (Log.of(view, "tank", f"telemetry/{it}") for it in ("level", "rare"))
        page = samples.page(view, "tank", "level", limit=3)
        assert [each.value for each in page.items] == [0, 1, 2]
        assert [each.number for each in log.last(ALWAYS, 301)] == [*range(1199, 898, -1)]
        assert {899, 900} < {*log.readings(Period(T0, T0 + 5)).numbers}
        assert [each.number for each in rare.last(ALWAYS, 5)] == [7]
        reporters = fleet.reporters(view, [log.series], ALWAYS)
        assert [*reporters.values()] == [fleet.Reporters(("utility/admin",), False)]

    monkeypatch.setattr(fleet, "_REPORTS_EXAMINED", 300)
    monkeypatch.setattr(fleet, "CONTEXT", 5)
    with Site(tmp_path / "mirror.sqlite", tmp_path) as site:
        site.run(op.create_twin("tank"))
        slot = site.bind("tank")
        for turn, age in enumerate((90, 40, 5, 0)):
            pairs = [(T0 - age * DAY_US + each, 300 * turn + each) for each in range(300)]
            site.files.record({slot: pairs})
        site.files.record({site.bind("tank", series="rare"): [(T0 - 90 * DAY_US, 7)]})
        site.kept.catch_up()
        site.kept.catch_up(HOUR_US)
        (distant,) = site.kept.lake.folder.glob(f"{T0 // DAY_US - 40}/samples*")
        distant.unlink()
        site.ask(ask)


def test_a_ranking_of_whole_days_reads_no_samples_unless_their_authors_differ(tmp_path):
    def authors(days: int):
        ranked = site.ask(ranking.rank, "level", from_us=T0, to_us=T0 + days * DAY_US).twins
        return {each.id: sorted(each.reporters.authors) for each in ranked}

    with Site(tmp_path / "mirror.sqlite", tmp_path) as site:
        device = signer("utility/gauge")
        site.run(op.admit_identity(device.identity, device.key.public_key, Role.DEVICE))
        site.run(op.create_twin("a"), op.create_twin("b"))
        site.files.record({site.bind(each): [(T0, 1.5)] for each in "ab"})
        site.files.record({site.slot("b"): [(T0 + DAY_US, 2.5)]}, device)
        site.kept.catch_up()
        site.kept.catch_up(HOUR_US)
        assert authors(2) == {"a": ["utility/admin"], "b": ["utility/admin", "utility/gauge"]}
        (file,) = site.kept.lake.folder.glob(f"{T0 // DAY_US}/samples*")
        file.unlink()
        assert authors(1) == {"a": ["utility/admin"], "b": ["utility/admin"]}
