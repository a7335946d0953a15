"""Reads a real pulse wave, and derives the vitals that a monitor would report from it."""

import csv
import io
import json
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise
from statistics import median
from typing import Final

from twinledger.demos.stage import read_data

LOINC: Final = "http://loinc.org"
WINDOW_SECONDS: Final = 20
_BEAT_SECONDS_MIN: Final = 0.33
"""Two peaks that are closer than this, 180 a minute, belong to one beat."""


@dataclass(frozen=True, slots=True)
class Window:
    """Twenty seconds of the wave: the sensor's levels, and how many it takes in a second."""

    levels: Sequence[int]
    rate_hz: float

    @property
    def beats(self) -> list[int]:
        """The positions of the levels that are the first highest of their neighbourhood."""
        reach = round(_BEAT_SECONDS_MIN * self.rate_hz)
        levels = self.levels
        return [
            at
            for at in range(reach, len(levels) - reach)
            if levels[at - 1] < levels[at] >= levels[at + 1]
            and max(levels[at - reach : at]) < levels[at] >= max(levels[at : at + reach])
        ]

    @property
    def pulse(self) -> int:
        """Beats a minute, from the median interval, which a missed beat does not move."""
        return round(60 * self.rate_hz / median(b - a for a, b in pairwise(self.beats)))

    def observation(self, patient_id: str, time: datetime) -> str:
        """Returns its pulse as the monitor sends it: a FHIR Observation on one line."""
        unit = {"system": "http://unitsofmeasure.org", "code": "/min"}
        return json.dumps(
            {
                "resourceType": "Observation",
                "status": "final",
                "code": {"coding": [{"system": LOINC, "code": "8867-4", "display": "Heart rate"}]},
                "subject": {"reference": f"Patient/{patient_id}"},
                "effectiveDateTime": time.isoformat(),
                "valueQuantity": {"value": self.pulse, **unit},
            }
        )

    def picture(self) -> bytes:
        """Returns a PNG of the wave, with its beats marked."""
        from matplotlib.figure import Figure  # noqa: PLC0415 - slow, and only for one picture

        figure = Figure(figsize=(8, 1.9), layout="tight")
        axes = figure.subplots()
        beats = self.beats
        seconds = [at / self.rate_hz for at in range(len(self.levels))]
        axes.plot(seconds, self.levels, color="#2b6a94", linewidth=1)
        axes.plot(
            [seconds[at] for at in beats], [self.levels[at] for at in beats], ".", c="#c2410c"
        )
        axes.set(xlabel="seconds", xlim=(0, WINDOW_SECONDS), yticks=[])
        axes.spines[["left", "right", "top"]].set_visible(False)
        figure.savefig(output := io.BytesIO(), format="png")
        return output.getvalue()


def load_windows() -> list[Window]:
    """Returns the recording, cut into windows; data/README.md names its source."""
    _, *rows = csv.reader(read_data("patient", "recording.csv.xz").decode().splitlines())
    span = datetime.fromisoformat(rows[-1][0]) - datetime.fromisoformat(rows[0][0])
    rate_hz = len(rows) / span.total_seconds()
    levels = [int(level) for _, level in rows]
    size = round(WINDOW_SECONDS * rate_hz)
    return [Window(levels[at : at + size], rate_hz) for at in range(0, len(levels) - size, size)]
