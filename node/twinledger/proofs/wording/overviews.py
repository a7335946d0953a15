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
from typing import Any, Final, NamedTuple

from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.names import Section
from twinledger.ledger.transaction import operation_messages, transaction_id
from twinledger.ledger.untrusted import legible
from twinledger.proofs import signed_transactions
from twinledger.proofs.claims import Claim, HistoryClaim, PartsClaim
from twinledger.proofs.wording.entries import duration
from twinledger.proofs.wording.operations import describe
from twinledger.proofs.wording.phrases import day, listing, moment, name, names, plural, some, value
from twinledger.twins.effects import EffectRecord
from twinledger.v1.operation_pb2 import Operation

SENTENCES_MAX: Final = 12
CHARACTERS_MAX: Final = 1_500
_MAIN_MAX: Final = 500
_OTHER_MAX: Final = 300
_CUT: Final = "[...]"
_WORD: Final = re.compile(r'"[^"]*"| ')
_QUOTE: Final = re.compile(r'"[^"]*"')
_LISTED_MAX: Final = 4
_NAMED_MAX: Final = 12


class _Warning(NamedTuple):
    """A kind of sentence that must not go unnoticed.

    Attributes:
        pattern: Finds it outside quotes. It has several words, so no name can imitate it.
        label: Names it where it is only counted.
        stands_alone: Whether it is understood without the sentence before it.
    """

    pattern: str
    label: str
    stands_alone: bool = True


_WARNINGS: Final = (
    _Warning("^The companies once restarted", "a restart of the ledger"),
    _Warning("ledger REJECTED a request", "a REJECTED request"),
    _Warning("^One entry did not count", "an entry that did not count"),
    _Warning("and changed nothing; the transaction stands", "a rule that FAILED"),
    _Warning("could NOT be executed then", "an approval NOT executed"),
    _Warning("UTC ([^ ]+ ){1,2}DECLINED for ", "a party that DECLINED"),
    _Warning("but that did NOT count", "an answer that did NOT count"),
    _Warning("^Their signatures are not", "signatures left out"),
    _Warning("NOT (CHECKED|COUNTED): ", "samples NOT CHECKED"),
    _Warning("a record of the PRIVATE series ", "a PRIVATE series"),
    _Warning("^GAP: ", "a GAP"),
    _Warning("sealed days? are the word of ", "whose word a seal is"),
    _Warning("^The data that is not sealed ", "the word of the proof's maker"),
    _Warning("was retired and (replaced by|belonged to) ", "a retired twin"),
    _Warning("^This file does not show ", "models left out"),
    _Warning("CORRECTED or withdrawn|(corrected|withdrew) the sample ", "CORRECTED samples", False),
    _Warning("its content is not in this file", "content left out", False),
)

_KINDS: Final[dict[str | None, tuple[str, str]]] = {
    "create_twin": ("creation", "creations"),
    "update_twin": ("update of values", "updates of values"),
    "record": ("recording of samples", "recordings of samples"),
    "correct_samples": ("correction", "corrections"),
    "raise_event": ("alarm", "alarms"),
    "close_alarm": ("closing of alarms", "closings of alarms"),
    "relate": ("new link", "new links"),
    "unrelate": ("removed link", "removed links"),
    "send_command": ("command", "commands"),
    "answer_command": ("answer to a command", "answers to commands"),
    "transfer_twin": ("transfer", "transfers"),
    "put_content": ("private value or file", "private values or files"),
}


class _Change(NamedTuple):
    """An update whose content is in the file."""

    version: int
    height: int
    time_us: int
    who: str
    operation: Operation

    @property
    def kind(self) -> str | None:
        return self.operation.WhichOneof("kind")

    @property
    def date_us(self) -> int:
        """The latest date that its author states, or else the time of recording."""
        if times_us := [it for batch in self.operation.record.batches for it in batch.times_us]:
            return max(times_us)
        message: Any = getattr(self.operation, self.kind) if self.kind else None
        is_dated = hasattr(message, "observed_at_us") and message.HasField("observed_at_us")
        return int(message.observed_at_us) if is_dated else self.time_us


def overview(summary: Sequence[str], claim: Claim, facts: dict[str, Any]) -> tuple[str, ...]:
    """Returns half a page on a checked claim, given its summary and its facts."""
    sentences = [legible(each) for each in summary]
    # The summary of a case or an erasure is written to be short, and none of it may be left out.
    if claim.kind in ("case", "excursion") or "erasure" in facts or _fits(sentences):
        return tuple(summary)
    opening = [_shortened(sentences[0], _MAIN_MAX), sentences[1]]
    if not isinstance(claim, HistoryClaim | PartsClaim):
        return _excerpt(opening, sentences)
    opening += [each for each in sentences[2:3] if _WARNINGS[0] in _warnings(each)]
    closing = _closing(len(sentences), Counter())
    own = (
        _history(claim, facts["twin"])
        if isinstance(claim, HistoryClaim)
        else _parts(facts["twins"])
    )
    ranked = [(rank, _shortened(each, _OTHER_MAX)) for rank, each in own]
    kept: dict[int, str] = {}
    for index, (_, sentence) in sorted(enumerate(ranked), key=lambda each: each[1][0]):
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


def _warnings(sentence: str) -> list[_Warning]:
    own_words = _QUOTE.sub('""', sentence)
    return [each for each in _WARNINGS if re.search(each.pattern, own_words)]


def _closing(count: int, unseen: Counter[_Warning]) -> str:
    labels = listing(f"{each.label} ({unseen[each]:,})" for each in _WARNINGS if unseen[each])
    more = f", with WARNINGS that are not shown here: {labels}" if labels else ""
    return f"This is an overview. The statement in full has {count:,} sentences{more}."


def _excerpt(opening: list[str], sentences: Sequence[str]) -> tuple[str, ...]:
    warnings = [_warnings(each) for each in sentences]
    total = Counter(each for kinds in warnings for each in kinds)
    longest_closing = _closing(len(sentences), total)
    others = range(len(opening), len(sentences))
    alone = {
        index
        for kind in _WARNINGS
        if kind.stands_alone
        for index in [each for each in others if kind in warnings[each]][:_LISTED_MAX]
    }
    kept: dict[int, str] = {}
    for indexes in (sorted(alone), others):
        for index in indexes:
            more = kept | {index: _shortened(sentences[index], _OTHER_MAX)}
            if not _fits([*opening, *_with_gaps(more), longest_closing]):
                break
            kept = more
    visible = Counter(each for it in (*opening, *kept.values()) for each in _warnings(it))
    return (*opening, *_with_gaps(kept), _closing(len(sentences), total - visible))


def _with_gaps(kept: Mapping[int, str]) -> Iterator[str]:
    """Yields the sentences after the first two in order, and marks where some are skipped."""
    present = {1, *kept}
    for index in sorted(kept):
        yield kept[index] if index - 1 in present else f"{_CUT} {kept[index]}"


# Parts of twins.


def _parts(twins: Sequence[dict[str, Any]]) -> Iterator[tuple[int, str]]:
    """Yields ranked sentences. A product leads: it is the twin with most links to the others."""
    ids = {twin["id"] for twin in twins}
    links = Counter(
        end
        for twin in twins
        for each in twin["relationships"]
        if each["target"] in ids
        for end in (twin["id"], each["target"])
    )
    twins = sorted(twins, key=lambda twin: -links[twin["id"]])
    if len(twins) > 1:
        yield 0, f"The twins are {some([name(twin['id']) for twin in twins], _NAMED_MAX)}."
    if retired := [name(twin["id"]) for twin in twins if twin["retired"]]:
        yield 0, f"RETIRED at that time: {some(retired, _LISTED_MAX)}."
    for twin in twins[:SENTENCES_MAX]:
        # The shortest first, so that a long text does not push a yes or no out.
        phrases = sorted((phrase for phrase, _ in _value_phrases(twin)), key=len)
        values = f" and had {listing(phrases)}" if phrases else ""
        yield 1, f"The twin {name(twin['id'])} belonged to {name(twin['owner'])}{values}."


# Histories.


def _history(claim: HistoryClaim, twin: dict[str, Any]) -> Iterator[tuple[int, str]]:
    """Yields the sentences in the order of reading, each with its rank: 0 is kept first."""
    changes = list(_changes(claim))
    if hidden := len(claim.updates) - len(changes):
        left_out = f"The {plural(hidden, 'change')} LEFT OUT"
        yield 0, f"{left_out} may hold alarms, corrections or transfers that are not counted here."
    first, last = (day(claim.updates[index].time.us) for index in (0, -1))
    span = f"All were on {first}" if first == last else f"They date from {first} to {last}"
    yield 3, f"{span}: {_kinds(changes, hidden)}."
    if changes:
        yield 7, f"Who made them: {_authors(changes)}."
    yield 1, _owners(twin, changes)
    if twin["successor"]:
        yield 0, f"It was replaced by {name(twin['successor'])}, whose history is not in this file."
    alarms = [each for each in changes if each.kind == "raise_event"]
    yield 0, f"This file shows {_alarms(alarms, changes)}, and {_corrections(changes)}."
    yield from ((0, each) for each in _dated_back(changes))
    # One of each name, so that an alarm which repeats does not hide the others.
    by_name: dict[str, list[_Change]] = {}
    for alarm in reversed(alarms):
        by_name.setdefault(alarm.operation.raise_event.name, []).append(alarm)
    for rank, (alarm, *older) in zip((2, 4, 6), by_name.values(), strict=False):
        label = "Alarm"
        if older:
            label = f"Newest of {len(older) + 1:,} such alarms since {day(older[-1].time_us)}"
        raised = describe(alarm.operation, done=True)
        yield rank, f"{label}: on {moment(alarm.time_us)} {alarm.who} {raised}."
    if values := _values(twin):
        yield 5, f"The values written last: {values}."


def _changes(claim: HistoryClaim) -> Iterator[_Change]:
    signed: dict[bytes, tuple[str, dict[int, Operation]]] = {
        transaction_id(each.body): (
            names(signed_transactions.authors(each)),
            dict(enumerate(operation_messages(each.body))),
        )
        for each in claim.transactions
    }
    effects = {effect.id: effect for effect in map(EffectRecord.decode, claim.effects)}
    for version, update in enumerate(claim.updates, start=1):
        if update.transaction in signed:
            who, operations = signed[update.transaction]
            operation = operations.get(update.operation, Operation())
            yield _Change(version, update.height, update.time.us, who, operation)
        elif effect := effects.get(update.transaction):
            who = names(effect.authors)
            who = f"{who} (by an approval)" if effect.approval else f"the rule {who}"
            yield _Change(version, update.height, update.time.us, who, effect.operation())


def _kinds(changes: Sequence[_Change], hidden: int) -> str:
    counts = Counter(each.kind for each in changes if each.kind in _KINDS).most_common(_LISTED_MAX)
    phrases = [plural(count, *_KINDS[kind]) for kind, count in counts]
    if others := len(changes) - sum(count for _, count in counts):
        phrases.append(plural(others, "other change"))
    return listing([*phrases, f"{hidden:,} left out"] if hidden else phrases)


def _authors(changes: Sequence[_Change]) -> str:
    counts = Counter(each.who for each in changes).most_common(_LISTED_MAX)
    phrases = [f"{who} ({count:,})" for who, count in counts]
    if others := len(changes) - sum(count for _, count in counts):
        phrases.append(f"others ({others:,})")
    return "; ".join(phrases)


def _owners(twin: dict[str, Any], changes: Sequence[_Change]) -> str:
    life = " was retired and" if twin["retired"] else ""
    sentence = f"After these changes the twin{life} belonged to {name(twin['owner'])}."
    transfers = [each for each in changes if each.kind == "transfer_twin"]
    if not transfers:
        return sentence
    newest = [
        f"to {name(each.operation.transfer_twin.new_owner)} on {day(each.time_us)}"
        for each in reversed(transfers)
    ]
    return f"{sentence} Its transfers, newest first: {some(newest, _LISTED_MAX)}."


def _alarms(alarms: Sequence[_Change], changes: Sequence[_Change]) -> str:
    if not alarms:
        return "no alarm"
    through: dict[str, int] = {}
    for closing in (each.operation.close_alarm for each in changes if each.kind == "close_alarm"):
        through[closing.name] = max(closing.through_version, through.get(closing.name, 0))
    closed = sum(it.version <= through.get(it.operation.raise_event.name, 0) for it in alarms)
    kinds = plural(len({each.operation.raise_event.name for each in alarms}), "name")
    return f"{plural(len(alarms), 'alarm')} (raised events) of {kinds}, {closed:,} of them closed"


def _dated_back(changes: Sequence[_Change]) -> Iterator[str]:
    """Yields a sentence on the alarms that are dated before a change which was recorded first."""
    late: list[tuple[_Change, _Change]] = []
    latest: _Change | None = None
    for change in changes:
        if latest is None or change.date_us > latest.date_us:
            latest = change
        elif change.kind == "raise_event" and change.date_us < latest.date_us:
            late.append((change, latest))
    if late:
        alarm, other = max(reversed(late), key=lambda pair: pair[1].height < pair[0].height)
        order = "LATER than" if other.height < alarm.height else "only TOGETHER with"
        yield (
            f"{plural(len(late), 'alarm was', 'alarms were')} NOT recorded in the order of the"
            f" dates: {name(alarm.operation.raise_event.name)} was recorded {order} change"
            f" {other.version}, which is dated {duration(other.date_us - alarm.date_us)} after it."
        )


def _corrections(changes: Sequence[_Change]) -> str:
    count = sum(len(each.operation.correct_samples.changes) for each in changes)
    return f"{plural(count, 'sample')} CORRECTED or withdrawn" if count else "no corrected sample"


def _values(twin: dict[str, Any]) -> str:
    newest_first = sorted(_value_phrases(twin), key=lambda each: -each[1])
    return some([phrase for phrase, _ in newest_first], _LISTED_MAX)


def _value_phrases(twin: dict[str, Any]) -> list[tuple[str, int]]:
    """Returns `soh = 83` for each reported value and series, with the height that wrote it."""
    reported = [each for each in twin["properties"] if each["section"] == Section.REPORTED]
    labelled = [(name(each["path"]), each) for each in reported]
    private = {each["name"] for each in twin.get("private_series", ())}
    public = [each for each in twin["series"] if each["name"] not in private]
    labelled += [(f"the latest public sample of {name(each['name'])}", each) for each in public]
    return [
        (f"{label} = {value(value_from_json(it['value']))}", it["origin"]["height"])
        for label, it in labelled
    ]
