"""Decides whether a writer's readers fit a series, and which binding it may make. It is pure.

The ledger's bindings govern. Named readers only make a binding where there is none, so a gateway
with old settings undoes neither an unsharing, nor an erasure, nor a sale.
"""

from collections.abc import Sequence
from typing import NamedTuple

from twinledger.client.private_series.privacy import Privacy, audience
from twinledger.client.sending.write_terms import Binding, SeriesTerms
from twinledger.inputs.findings import Finding
from twinledger.ledger.content.reference import READERS_MAX
from twinledger.ledger.errors import Code
from twinledger.twins.private.collections import collection_id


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
    """

    privacy: Privacy
    member: str
    subjects: Sequence[str]
    seen_height: int

    def names(self, binding: Binding) -> bool:
        """Returns whether the writer has asked for nothing other than a binding has."""
        asked, owner = self.privacy, binding.owner
        if asked.keep_days not in (None, binding.keep_days):
            return False
        forms = asked.completed(owner), asked.completed(owner, self.member, self.subjects)
        return not asked.readers or binding.standing_readers in forms

    def mismatch(self, terms: SeriesTerms) -> Fault | None:
        """Returns READERS_DIFFER if the series has bindings, and the writer names none of them."""
        visible = [each for each in terms.bindings if each.owner]
        if not visible or any(map(self.names, visible)):
            return None
        return _differs(terms.latest if terms.latest in visible else visible[-1])

    def unheeded(self, terms: SeriesTerms, twin_id: str) -> list[Finding]:
        """Returns a warning if the named readers are not those of samples that are all there."""
        subject, latest = f"{twin_id}'s {terms.name}", terms.latest
        if latest is None and terms.has_public:
            text = f"what {subject} already has stays in PUBLIC, for ever."
            if not terms.is_private:
                text += " The series becomes private only with a new sample that names readers."
            return [Finding("STAYS_PUBLIC", text, twin=twin_id)]
        if latest and latest.owner and not latest.erased and not self.names(latest):
            text = f"{subject} stays for {audience(latest.standing_readers, latest.keep_days)}."
            text += " Recording its samples again does not change that."
            return [Finding(Code.READERS_DIFFER, text, twin=twin_id)]
        return []

    def new_binding(self, terms: SeriesTerms, new: Binding) -> Binding | Fault:
        """Completes the terms of the next binding, for a series without a current one."""
        asked, latest = self.privacy, terms.latest
        is_decided = bool(self.seen_height and asked.readers and terms.manages)
        if terms.is_erased:  # or a nightly job would bring the erased samples back
            return ERASED
        if new.refusal:
            return refusal_of(new)
        if terms.restricted and not is_decided:
            text = ": its owner has erased or unshared a series of the twin, and must name readers"
            return Fault(Code.SERIES_NOT_BOUND, text)
        if latest and latest.sold and not (asked.is_asked and self.member == new.owner):
            readers = new.readers or (f"member:{new.owner}",)
            return self.mismatch(terms) or _with_readers(new, readers, new.keep_days)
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
                return _differs(new)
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


def _with_readers(new: Binding, readers: tuple[str, ...], keep_days: int) -> Binding:
    collection = collection_id(new.owner, readers, keep_days)
    return new._replace(collection=collection, readers=readers, keep_days=keep_days)


def _differs(binding: Binding) -> Fault:
    advice = "Name these or no readers, or have the owner change them (docs/private-series.md)."
    text = f" is for {audience(binding.standing_readers, binding.keep_days)}"
    return Fault(Code.READERS_DIFFER, text, advice)
