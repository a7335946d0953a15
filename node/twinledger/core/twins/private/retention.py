"""How long the samples of a private series are kept. Each period has its own retention."""

from collections.abc import Callable, Iterable, Sequence

from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.private.bindings import SeriesBinding


@frozen
class Retention:
    """The retention of a series' samples in one period, which lasts until the next begins.

    Attributes:
        from_us: That time, by the samples' own.
        keep_days: How long a day's samples are kept; 0 is for ever.
    """

    from_us: int
    keep_days: int


def retentions_of(bindings: Iterable[SeriesBinding]) -> tuple[Retention, ...]:
    """Returns the retentions of the periods that are not erased, oldest first."""
    retentions: list[Retention] = []
    for binding in sorted(bindings, key=lambda series_binding: series_binding.from_us):
        if binding.erased or binding.reach_us <= binding.from_us:
            continue
        if not retentions or retentions[-1].keep_days != binding.keep_days:
            retentions.append(Retention(binding.from_us, binding.keep_days))
    return tuple(retentions)


def retention_text(retentions: Sequence[Retention], time_text: Callable[[int], str]) -> str:
    """Returns words such as "for 30 days; for ever before TIME". They are empty if none expires."""
    if not any(retention.keep_days for retention in retentions):
        return ""
    parts = []
    limit = ""
    for retention in reversed(retentions):
        days = f"{retention.keep_days:,} {'day' if retention.keep_days == 1 else 'days'}"
        parts.append(f"for {days if retention.keep_days else 'ever'}{limit}")
        limit = f" before {time_text(retention.from_us)}"
    return "; ".join(parts)


def audience(readers: Iterable[str], keep_days: int | None) -> str:
    """Returns readers and a retention for a sentence."""
    text = ", ".join(readers)
    if keep_days:
        text += f", kept for {keep_days:,} {'day' if keep_days == 1 else 'days'}"
    return text
