"""The errors for heights that this mirror cannot prove, which say when it can, or who can."""

from collections.abc import Iterable
from typing import Final

from sqlalchemy import select

from twinledger.core.consortium.files.genesis import read_genesis
from twinledger.core.consortium.members import Consortium, Member, load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.proofs.bundle import Bundle, ChangeProof, GenesisAnchor
from twinledger.core.proofs.wording.phrases import listing, time_text
from twinledger.mirror.database import schema
from twinledger.mirror.database.versions.lookups import covered_ranges
from twinledger.mirror.past.replay.coverage import Coverage, replay_failure, span_at
from twinledger.mirror.reading.view import View

_BLOCKS: Final = schema.blocks.c
_RETRY_AFTER_US: Final = 5_000_000


class StillReplaying(LedgerError):  # noqa: N818 - named like the errors of the SDK
    """MIRROR_NOT_READY for a height that the replay of old blocks has yet to reach."""

    def __init__(self, reached: int, height: int) -> None:
        """`reached` is the next block to be replayed."""
        detail = f"it is replaying its old blocks, and is at block {reached:,} of {height:,}"
        message = f"This mirror cannot prove that yet: {detail}."
        super().__init__(Code.MIRROR_NOT_READY, detail, _RETRY_AFTER_US, message=message)
        self.reached, self.height = reached, height


def uncovered(view: View, height: int) -> LedgerError:
    """Returns the error for a height whose state the mirror cannot put together."""
    span = span_at(view.connection, height)
    if span.problem is not None:
        return replay_failure(span.first_height, span.problem)
    if span.coverage is Coverage.REPLAYING:
        return StillReplaying(span.first_height, height)
    return not_in_archive(view, height)


def not_in_archive(view: View, height: int) -> LedgerError:
    """Returns PRUNED for a height, with the next that this mirror can prove, and whom to ask."""
    reason = (
        f"it lacks block {height:,} or an earlier one, since its node joined by a snapshot or"
        " pruned blocks before the mirror read them"
    )
    later = [span.start for span in covered_ranges(view.connection) if span.start > height]
    if later:
        time_us = view.scalar(select(_BLOCKS.time_us).where(_BLOCKS.height == later[0]))
        reason += f". It can prove from block {later[0]:,} on, of {time_text(time_us)}"
    return with_members(view, height, reason)


def with_members(view: View, height: int, reason: str) -> LedgerError:
    """Returns PRUNED with a reason, and with the members whose mirrors may have a height."""
    current = {member.name for member in load_consortium(view.state).members}
    then = [member.name for member in _members_at(view, height)]
    if names := [name for name in then if name in current] or then:
        reason += f". These were members then: {listing(names)}"
    return LedgerError(
        Code.PRUNED,
        reason,
        message=f"This mirror cannot prove that: {reason}.",
        next_step="Ask a member of that time for the file. It can make it if its mirror has run"
        " since then, or with a new mirror if its node still has all blocks.",
    )


def _members_at(view: View, height: int) -> Iterable[Member]:
    """Returns the members after the last change up to a height that the mirror's proof has."""
    raw = view.scalar(select(schema.mirror.c.proof))
    if raw is None:
        return ()
    bundle = Bundle.decode(raw)
    for change in reversed(bundle.changes):
        if isinstance(change, ChangeProof) and BlockHeader.decode(change.header).height <= height:
            return Consortium.decode(change.consortium).members
    anchor = bundle.anchor
    return read_genesis(anchor.genesis)[1].members if isinstance(anchor, GenesisAnchor) else ()
