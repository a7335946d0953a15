"""Writes the samples of one series as CSV that `twin record --csv` reads back unchanged."""

from collections.abc import Iterator, Sequence

from twinledger.core.inputs.cells import cell_text
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp


def sample_lines(times_us: Sequence[int], values: Sequence[CanonicalValue]) -> Iterator[str]:
    """Yields a header and each sample as a line of ASCII."""
    has_numbers = any(type(value) in (int, float) for value in values)
    yield "time,value"
    for time_us, value in zip(times_us, values, strict=True):
        text = cell_text(value, has_numbers)
        if '"' in text or "," in text:
            text = '"' + text.replace('"', '""') + '"'
        yield f"{Timestamp(time_us).isoformat()},{text}"
