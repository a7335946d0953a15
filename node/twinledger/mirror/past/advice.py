"""Names those who can prove a height that this mirror cannot."""

from collections.abc import Iterable

from sqlalchemy import select
from twinledger.mirror.database.versions.lookups import covered_ranges

from twinledger.consortium.files.genesis import read_genesis
from twinledger.consortium.members import Consortium, Member, load_consortium
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.mirror.database import schema
from twinledger.mirror.reading.view import View
from twinledger.proofs.bundle import Bundle, ChangeProof, GenesisAnchor
from twinledger.proofs.checking.rendering import time_text
from twinledger.proofs.wording.phrases import listing


class NotInArchive(LedgerError):  # noqa: N818 - named like the errors of the SDK
    """A block is older than this mirror's archive."""

    @property
    def message(self) -> str:
        """The detail alone: the usual sentence is about a node."""
        return f"This mirror cannot prove that: {self.detail}."

    @property
    def next_step(self) -> str:
        """The advice."""
        return "Ask one of those members for the file. Anyone can check it, whoever made it."


def not_in_archive(view: View, height: int) -> LedgerError:
    """Returns PRUNED for a height, with the next that this mirror can prove, and whom to ask."""
    detail = f"its node no longer had block {height:,} or an earlier one when the mirror needed it"
    later = [each.start for each in covered_ranges(view.connection) if each.start > height]
    if later:
        time_us = view.scalar(select(schema.blocks.c.time_us).filter_by(height=later[0]))
        detail += f". It can prove block {later[0]:,}, of {time_text(time_us)}, and those after it"
    current = {each.name for each in load_consortium(view.state).members}
    then = [each.name for each in _members_at(view, height)]
    if names := [name for name in then if name in current] or then:
        detail += (
            f". Members at that time: {listing(names)}. Any of them can prove it with a mirror that"
            " has run since then, or with a new one if its node still has all blocks"
        )
    return NotInArchive(Code.PRUNED, detail)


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
