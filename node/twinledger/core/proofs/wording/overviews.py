"""The overview: a proof's meaning in half a page, however much the file holds.

A short summary is its own overview. A long history is counted instead of listed, and parts of twins
take a sentence a twin. Of any other long summary the overview has the beginning and the warnings,
and counts the warnings that do not fit.
The sentences keep their order, because many refer to the one before.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from twinledger.core.ledger.untrusted import legible
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.wording import catalogue
from twinledger.core.proofs.wording.catalogue import say, variants
from twinledger.core.proofs.wording.functions import Shape
from twinledger.core.proofs.wording.summaries import shape_of
from twinledger.v1.operation_pb2 import Operation

SENTENCES_MAX: Final = 12
CHARACTERS_MAX: Final = 1_500
_MAIN_MAX: Final = 500
_OTHER_MAX: Final = 300
_CUT: Final = "[...]"
_WORD: Final = re.compile(r'"[^"]*"| ')
_QUOTE: Final = re.compile(r'"[^"]*"')
_LISTED_MAX: Final = 4
_WARNINGS: Final = {label: re.compile(say(f"warning[{label}]")) for label in variants("warning")}
"""The patterns of the sentences that must not go unnoticed, by their labels."""


def overview(summary: Sequence[str], claim: Claim, facts: dict[str, Any]) -> tuple[str, ...]:
    """Returns half a page on a checked claim, given its summary and its facts."""
    sentences = [legible(sentence) for sentence in summary]
    # The summary of a case or an erasure is written to be short, and none of it may be left out.
    if claim.kind in ("case", "excursion") or "erasure" in facts or _fits(sentences):
        return tuple(summary)
    opening = [_shortened(sentences[0], _MAIN_MAX), sentences[1]]
    if claim.kind not in variants("overview"):
        return _excerpt(opening, sentences)
    opening += [
        sentence for sentence in sentences[2:3] if "a restart of the ledger" in _warnings(sentence)
    ]
    closing = _closing(len(sentences), Counter())
    shape = shape_of(claim, facts)
    own = catalogue.sentences(
        f"overview[{claim.kind}]", shape | {"late": _late(shape.get("updates", ()))}
    )
    # Each sentence begins with its rank, one character, and a separator.
    ranked = sorted(
        (line[0], index, _shortened(line[2:], _OTHER_MAX)) for index, line in enumerate(own)
    )
    kept: dict[int, str] = {}
    for _, index, sentence in ranked:
        if _fits([*opening, *kept.values(), sentence, closing]):
            kept[index] = sentence
    return (*opening, *(kept[index] for index in sorted(kept)), closing)


def _fits(sentences: Sequence[str]) -> bool:
    return len(sentences) <= SENTENCES_MAX and sum(map(len, sentences)) <= CHARACTERS_MAX


def _shortened(sentence: str, length_max: int) -> str:
    """Cuts a long sentence between words: half a number or an open quote would mislead."""
    if len(sentence) <= length_max:
        return sentence
    end = 0
    for match in _WORD.finditer(sentence):
        if match.start() >= length_max - len(_CUT):
            break
        if match[0] == " ":
            end = match.start()
    return f"{sentence[:end]} {_CUT}"


def _warnings(sentence: str) -> list[str]:
    own_words = _QUOTE.sub('""', sentence)
    return [label for label, pattern in _WARNINGS.items() if pattern.search(own_words)]


def _closing(count: int, unseen: Counter[str]) -> str:
    tallies = [
        {"key": warning, "count": unseen[warning]} for warning in _WARNINGS if unseen[warning]
    ]
    return say("overview_end", count, tallies)


def _excerpt(opening: list[str], sentences: Sequence[str]) -> tuple[str, ...]:
    warnings = [_warnings(sentence) for sentence in sentences]
    total = Counter(kind for kinds in warnings for kind in kinds)
    longest_closing = _closing(len(sentences), total)
    others = range(len(opening), len(sentences))
    alone = {
        index
        for kind in _WARNINGS
        if kind not in catalogue.sentences("warnings_in_context")
        for index in [other for other in others if kind in warnings[other]][:_LISTED_MAX]
    }
    kept: dict[int, str] = {}
    for indexes in (sorted(alone), others):
        for index in indexes:
            more = kept | {index: _shortened(sentences[index], _OTHER_MAX)}
            if not _fits([*opening, *_with_gaps(more), longest_closing]):
                break
            kept = more
    visible = Counter(
        warning for sentence in (*opening, *kept.values()) for warning in _warnings(sentence)
    )
    return (*opening, *_with_gaps(kept), _closing(len(sentences), total - visible))


def _with_gaps(kept: Mapping[int, str]) -> Iterator[str]:
    """Yields the sentences after the first two in order, and marks where some are skipped."""
    present = {1, *kept}
    for index in sorted(kept):
        yield kept[index] if index - 1 in present else f"{_CUT} {kept[index]}"


def _late(updates: Sequence[Shape]) -> Shape | None:
    """Returns the alarms that are dated before a change which was recorded first, if any."""
    late: list[Shape] = []
    latest: Shape | None = None
    latest_us = 0
    for update in (update for update in updates if update["transaction"] or update["effect"]):
        operation = update["operation"] or Operation()
        date_us = _date_us(operation, update["block_time_us"])
        if latest is None or date_us > latest_us:
            latest = update
            latest_us = date_us
        elif operation.HasField("raise_event") and date_us < latest_us:
            late.append({"alarm": update, "other": latest, "span_us": latest_us - date_us})
    if not late:
        return None
    worst = max(
        reversed(late),
        key=lambda late_alarm: late_alarm["other"]["height"] < late_alarm["alarm"]["height"],
    )
    return worst | {"count": len(late)}


def _date_us(operation: Operation, recorded_us: int) -> int:
    """Returns the latest date that an operation's author states, or else the time of recording."""
    if times_us := [time_us for batch in operation.record.batches for time_us in batch.times_us]:
        return max(times_us)
    kind = operation.WhichOneof("kind")
    message: Any = getattr(operation, kind) if kind else None
    is_dated = hasattr(message, "observed_at_us") and message.HasField("observed_at_us")
    return int(message.observed_at_us) if is_dated else recorded_us
