"""The file of real sensor readings that tests record."""

from pathlib import Path

_SHARED = Path(__file__).resolve().parents[3] / "shared"
READINGS = _SHARED / "data" / "telemetry" / "machine_temperature.csv"
