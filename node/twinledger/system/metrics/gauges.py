"""Builds gauges. A value that is unknown is left out, and never reported as 0."""

from collections.abc import Mapping
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric

from twinledger.core.ledger.untrusted import from_node

LABEL_LENGTH_MAX: Final = 100
_SERIES_MAX: Final = 200
"""The most label values of one metric. A node chooses them, and Prometheus stores each."""


def gauge(name: str, text: str, value: float | None) -> Metric:
    """Returns a gauge with one value."""
    return GaugeMetricFamily(f"twinledger_{name}", text, value)


def labelled(name: str, text: str, label: str, values: Mapping[str, float | None]) -> Metric:
    """Returns a gauge with a value for each value of a label."""
    family = GaugeMetricFamily(f"twinledger_{name}", text, labels=[label])
    series = {from_node(key, LABEL_LENGTH_MAX): value for key, value in values.items()}
    for key, value in list(series.items())[:_SERIES_MAX]:
        if value is not None:
            family.add_metric([key], value)
    return family
