"""Public files are read as pandas reads them, with the options that their errors name."""

from pathlib import Path

import pandas as pd
import pytest

from tests.support.bulk.tables import read_file
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code

REAL = Path(__file__).resolve().parents[5] / "shared" / "data" / "real"
pytestmark = pytest.mark.skipif(not REAL.exists(), reason="the public files are not at hand")
LOCAL = ("irradiance_RMIS_NREL.csv", "nrel_RSF_II.csv")


def in_iso(times):
    return times.tz_localize(None).to_numpy().astype("datetime64[s]").astype(str) + "Z"


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(REAL.glob("pvanalytics/*.*")), ids=lambda path: path.name)
def test_the_files_of_solar_plants(path):
    options = {}
    if path.name in LOCAL:
        with refused(Code.FILE_AMBIGUOUS, "--zone"):
            read_file(path, twin="p")
        options = {"zone": "-07:00"}
    reading = read_file(path, twin="p", **options)
    is_csv = path.suffix == ".csv"
    frame = pd.read_csv(path) if is_csv else pd.read_parquet(path)
    times = pd.to_datetime(
        frame.pop(frame.columns[0]), format="%m/%d/%Y %H:%M" if options else None
    )
    frame.index = (times.dt.tz_localize("-07:00") if options else times).dt.tz_convert("UTC")
    assert (reading.gaps, reading.refusals) == (frame.isna().sum().sum(), [])
    assert len(reading.series) == len(frame.columns)
    for name in frame:
        column = frame[name].dropna()
        values = column.tolist() if is_csv else [float(str(it)) for it in column.to_numpy()]
        assert reading.series[f"p {name}"] == list(zip(in_iso(column.index), values, strict=True))


@pytest.mark.slow
def test_a_long_table_without_a_header():
    path = REAL / "twinmaker" / "telemetry.csv"
    with refused(Code.FILE_AMBIGUOUS, "--series-column COL, --twin-column COL"):
        read_file(path)
    reading = read_file(path, time_format="ms", twin_column=3, series_column=4, value_column=5)
    expected = {}
    for ms, _, twin, series, text, kind in pd.read_csv(path, header=None).to_numpy():
        sample = pd.Timestamp(ms, unit="ms", tz="UTC"), float(text) if kind == "DOUBLE" else text
        expected.setdefault(f"{twin} {series}", []).append(sample)
    series = {key: [(pd.Timestamp(t), v) for t, v in it] for key, it in reading.series.items()}
    assert (series, reading.refusals) == (expected, [])
