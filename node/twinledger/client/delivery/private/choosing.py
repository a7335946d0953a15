"""Decides whether a writer's readers fit a series, and which binding it may make. It is pure.

Named readers only make a binding where there is none, so no write undoes an unsharing, an erasure
or a sale. A sample whose binding has other terms than the named ones is refused. Only a stream goes
on when the owner has replaced its terms, since its settings are older than that decision.
"""

from collections.abc import Sequence
from typing import NamedTuple

from twinledger.client.private_series.privacy import Privacy
from twinledger.client.sending.write_terms import Binding, SeriesTerms
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code
from twinledger.core.twins.private.collections import (
    EVERY_MEMBER,
    collection_id,
    is_custodian,
    named_holders,
)
from twinledger.core.twins.private.retention import audience
from twinledger.core.twins.series.totals import CALENDAR_END_US


class Fault(NamedTuple):
    """Why samples are not sent. Its text follows the name of their series."""

    code: Code
    text: str = ""
    next_step: str = ""


class Chooser(NamedTuple):
    """One writer.

    Attributes:
        privacy: Its options.
        member: Its member.
        subjects: The readers that would stand for it.
        seen_height: The erasures up to this height were there when a person or a single call named
            the readers. It is 0 for a stream.
        is_stream: Whether its options are standing settings, as a batcher's or an outbox's are.
    """

    privacy: Privacy
    member: str
    subjects: Sequence[str]
    seen_height: int
    is_stream: bool = False

    def names(self, binding: Binding) -> bool:
        """Returns whether the writer has asked for nothing other than a binding has."""
        asked, owner = self.privacy, binding.owner
        if asked.keep_days not in (None, binding.keep_days):
            return False
        forms = asked.completed(owner), asked.completed(owner, self.member, self.subjects)
        return not asked.readers or binding.standing_readers in forms

    def mismatch(self, terms: SeriesTerms, binding: Binding, time_us: int) -> Fault | None:
        """Returns READERS_DIFFER unless this writer's sample of a time may go into a binding."""
        if self.names(binding) or self.privacy.takes_existing_terms:
            return None
        named_from_us = [
            binding.from_us for binding in terms.bindings if binding.owner and self.names(binding)
        ]
        if self.is_stream and named_from_us and max(named_from_us) <= time_us:
            return None
        return _differs_in_period(binding)

    def unused_reader_warnings(self, terms: SeriesTerms, twin_id: str) -> list[Finding]:
        """Returns a warning if readers are named for samples that are all there, in public."""
        if terms.bindings or not terms.has_public:
            return []
        text = f"what {twin_id}'s {terms.name} already has stays in PUBLIC, for ever."
        if not terms.is_private:
            text += " The series becomes private only with a new sample that names readers."
        return [Finding("STAYS_PUBLIC", text, twin=twin_id)]

    def new_binding(self, terms: SeriesTerms, new: Binding) -> Binding | Fault:
        """Completes the terms of the next binding, for a series without a current one."""
        chosen = self._chosen(terms, new)
        if isinstance(chosen, Fault):
            return chosen
        return _too_few_holders(chosen, self.privacy.copies) or chosen

    def _chosen(self, terms: SeriesTerms, new: Binding) -> Binding | Fault:
        asked, latest = self.privacy, terms.latest
        is_decided = bool(self.seen_height and asked.readers and terms.manages)
        # A nightly job must not bring the erased samples back.
        if terms.is_erased:
            return ERASED
        if new.refusal:
            return refusal_of(new)
        if terms.restricted and not is_decided:
            text = ": its owner has erased or unshared a series of the twin, and must name readers"
            return Fault(Code.SERIES_NOT_BOUND, text)
        if latest and latest.sold and not (asked.is_asked and self.member == new.owner):
            readers = new.readers or (f"member:{new.owner}",)
            return _with_readers(new, readers, new.keep_days)
        return self._as_named(terms, new)

    def _as_named(self, terms: SeriesTerms, new: Binding) -> Binding | Fault:
        asked = self.privacy
        if new.readers and self.names(new):
            return new
        readers = asked.completed(new.owner, self.member, self.subjects)
        if len(readers) > READERS_MAX:
            return Fault(Code.BAD_READERS, f" would have more than {READERS_MAX}")
        if not terms.manages:
            if new.readers:
                return new if asked.takes_existing_terms else _differs(new)
            if readers != (f"member:{new.owner}",) if terms.bindings else terms.has_public:
                text = " has samples, so an admin or operator of its owner must name its readers"
                return Fault(Code.ACCESS_DENIED, text)
        readers = readers if asked.readers else new.readers or readers
        return _with_readers(
            new, readers, new.keep_days if asked.keep_days is None else asked.keep_days
        )


ERASED = Fault(
    Code.SERIES_ERASED,
    next_step="Leave these samples out. The twin's owner can begin the series again by sharing it"
    " (docs/private-series.md#begin-again-after-an-erasure).",
)


def too_old(keep_days: int) -> Fault:
    """Returns the fault of samples that their retention would destroy at once."""
    text = f" is kept for {keep_days}d from each sample's own time, and these samples are older"
    advice = "Leave them out. If the series is not private yet, you can name a longer retention."
    return Fault(Code.SERIES_ERASED, text, advice)


def refusal_of(binding: Binding) -> Fault:
    """Returns the fault of a binding that has a `refusal`."""
    return Fault(Code.__members__.get(binding.refusal, Code.ACCESS_DENIED))


def _too_few_holders(binding: Binding, copies: int) -> Fault | None:
    """Returns the fault of a binding whose segments no node would stage, if its readers tell."""
    if any(reader == EVERY_MEMBER or is_custodian(reader) for reader in binding.readers):
        return None
    if copies <= (holders := len(named_holders(binding.readers))):
        return None
    text = f": {copies} copies need as many members among the readers, and there are {holders}"
    return Fault(Code.BAD_REQUEST, text, "Ask for fewer copies, or name more readers.")


def _with_readers(new: Binding, readers: tuple[str, ...], keep_days: int) -> Binding:
    collection = collection_id(new.owner, readers, keep_days)
    return new._replace(collection=collection, readers=readers, keep_days=keep_days)


def _differs_in_period(binding: Binding) -> Fault:
    text = f" is for {audience(binding.standing_readers, binding.keep_days)}"
    if not binding.keep_days:
        text += ", kept for ever"
    limits = []
    if binding.from_us:
        limits.append(f"from {Timestamp(binding.from_us).isoformat()} on")
    if binding.to_us < CALENDAR_END_US:
        limits.append(f"before {Timestamp(binding.to_us).isoformat()}")
    if limits:
        text += f", in its samples dated {' and '.join(limits)}"
    advice = (
        "To record these samples on those terms, leave out --for and --keep; in a program, pass"
        " readers=[] and no keep (docs/private-series.md#whose-readers-count)."
    )
    return Fault(Code.READERS_DIFFER, text, advice)


def _differs(binding: Binding) -> Fault:
    advice = "Name these or no readers, or have the owner change them (docs/private-series.md)."
    text = f" is for {audience(binding.standing_readers, binding.keep_days)}"
    return Fault(Code.READERS_DIFFER, text, advice)
