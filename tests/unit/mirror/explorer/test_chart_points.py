"""The points that a chart draws."""

from twinledger.mirror.explorer.pages.twin_charts import _caption, points
from twinledger.mirror.reading.answers import Bucket, Chart


def test_extremes_show_a_short_dip_that_the_mean_hides() -> None:
    buckets = (Bucket(0, 10, 10, 2.0, 90.0, 800.0, 80.0), Bucket(10, 20, 1, 85.0, 85.0, 85.0, 85.0))
    chart = Chart("machine", "telemetry/temperature", "", 10, buckets, 1)
    assert points(chart) == [(0, 80.0), (10, 85.0)]
    assert points(chart, extremes=True) == [(0, 90.0), (0, 2.0), (10, 85.0)]


def test_the_caption_of_equal_readings_names_their_value_once() -> None:
    chart = Chart("pump", "reported/flow", "", 10, (Bucket(0, 10, 1, 4.0, 4.0, 4.0, 4.0),), 1)
    assert _caption(chart) == "1 reading, 4."
