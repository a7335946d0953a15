"""Names that do not fit are shortened by a rule that never changes."""

import random

import pytest

from tests.support.ledger.refusals import refused
from twinledger.bulk.importing.naming import Naming
from twinledger.bulk.readings.sources import SampleSource
from twinledger.core.ledger import escapes, names
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import grammar

SHORT = {
    "Inlet temp. @ 2 m (avg., 10 min) [°C]": ("Inlet_temp_2_m_avg_10_min_°C_2758f288d2"),
    "pump/Vibration of the bearing at the driven end of the second stage (mm/s)": (
        "pump/Vibration_of_the_bearing_at_the_dri-second_stage_mm_s_4a42c81f7e"
    ),
    "Температура воды на входе в котёл 2": ("Температура-отёл_2_ea9056e7c5"),
    "kWh/ day": ("kWh_day_3176f2760a"),
    "/a//b": ("a_b_13c7a6eeec"),
}


@pytest.mark.parametrize("name", SHORT)
def test_a_short_name_is_fixed_and_whoever_types_the_full_one_is_told_it(name):
    assert escapes.path_name(Naming(8).path(name)) == SHORT[name]
    with refused(Code.BAD_PATH, f"an import shortens it to '{SHORT[name].rpartition('/')[2]}'"):
        escapes.escape_path(name)


def test_a_shortened_series_is_found_in_the_table_that_it_came_from():
    raw = b"time,twin,series,value\n2026-03-01T08:00Z,p,/a//b,1\n2026-03-01T08:00Z,p,c,2\n"
    assert SampleSource("a.csv", raw, series=SHORT["/a//b"], twin="p").usual().values == [1]


def test_a_name_that_fits_stays():
    naming = Naming(8)
    for name in ("a" * 64, "Flow [l/s]", "a/b/c/d/e/f/g/h"):
        assert naming.path(name) == escapes.escape_path(name)
    assert not naming.shortened


def test_different_names_of_any_script_get_different_legal_forms():
    chance, naming = random.Random(1), Naming(8)
    middles = ("".join(chance.choices("ax1_. /([)]ü°水Ж😀", k=n)) for n in range(0, 150, 4))
    wanted = {f"{chance.choice('x1水/')}{each}{end}" for each in middles for end in "+/"}
    assert len({names.path(naming.path(each), 8) for each in wanted}) == len(wanted)
    assert len({names.twin_id(naming.twin_id(each)) for each in wanted}) == len(wanted)
    assert len({names.relationship(naming.relationship(each)) for each in wanted}) == len(wanted)


def test_a_name_with_the_digest_of_another_is_refused(monkeypatch):
    monkeypatch.setattr(grammar, "_DIGEST_DIGITS", 0)
    (naming := Naming(8)).path("a//b")
    with refused(Code.BAD_PATH, "the same short name"):
        naming.path("a///b")
