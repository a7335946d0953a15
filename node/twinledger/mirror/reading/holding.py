"""Cuts a question's period into the times in which members had or owned each twin."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from sqlalchemy import or_, select

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import first_few
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import refuse_when_late
from twinledger.mirror.reading import custody, warnings
from twinledger.mirror.reading.custody import Holder, Tenure
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

SHARES_MAX = 50_000
"""The most periods, of all twins together, into which one question is cut."""
_TWINS_AT_ONCE: Final = 2_000
_NAMED_MAX: Final = 10


class Share(NamedTuple):
    """A part of a twin's time that counts. `member` is empty unless the answer is grouped."""

    twin_id: str
    member: str
    period: Period


@dataclass(frozen=True, slots=True)
class Holding:
    """Which times count, by who had each twin then. It is false if all count alike.

    Attributes:
        held_by: Only the times in this member's custody.
        owned_by: Only the times in which this member was the owner.
        group_by: Whose times are added up apart.
    """

    held_by: str | None = None
    owned_by: str | None = None
    group_by: Holder | None = None

    @classmethod
    def of(
        cls, held_by: str | None = None, owned_by: str | None = None, group_by: str | None = None
    ) -> Self:
        """Reads what a user typed. Raises BAD_REQUEST, or the error of a bad name."""
        if group_by is not None and group_by not in [*Holder]:
            raise LedgerError(Code.BAD_REQUEST, "group_by is custodian or owner")
        held, owned = (
            None if member is None else names.member(member) for member in (held_by, owned_by)
        )
        return cls(held, owned, None if group_by is None else Holder(group_by))

    def __bool__(self) -> bool:
        """Returns whether it matters who had a twin."""
        return bool(self.held_by or self.owned_by or self.group_by)

    @property
    def words(self) -> str:
        """Such as " while held by polar"; empty if all times count."""
        parts = [f"held by {self.held_by}"] if self.held_by else []
        if self.owned_by:
            parts.append(f"owned by {self.owned_by}")
        return f" while {' and '.join(parts)}" if parts else ""

    def of_member(self, member: str) -> "Holding":
        """Returns the times of one member of its groups."""
        held_by = member if self.group_by is Holder.CUSTODIAN else self.held_by
        return Holding(held_by, member if self.group_by is Holder.OWNER else self.owned_by)

    def nothing_warning(self, opening: str) -> str:
        """Completes a sentence such as "No twin was", for an answer without any share."""
        return f"{opening} {self.words.removeprefix(' while ') or 'there'} in this period."

    def may_include(self, twin_id: Sql) -> list[Sql]:
        """Returns conditions that every twin with a share meets."""
        change = alias(schema.changes, "holding").c
        entry = alias(schema.custody_entries, "held").c

        def owned(member: str) -> Sql:
            query = select(change.version).where(change.twin_id == twin_id, change.key == "owner")
            is_unknown = change.copied_at_height.is_not(None)
            return query.where(or_(change.text == member, is_unknown)).exists()

        conditions = [owned(self.owned_by)] if self.owned_by else []
        if self.held_by:
            got = select(entry.number).filter_by(twin_id=twin_id, receiver=self.held_by)
            conditions.append(or_(owned(self.held_by), got.exists()))
        return conditions

    def cut(
        self, view: View, twin_ids: Sequence[str], period: Period
    ) -> tuple[list[Share], tuple[str, ...]]:
        """Returns the shares of the visible `twin_ids`, each twin's in order of time, and warnings.

        Raises:
            LedgerError: BAD_REQUEST for too many.
        """
        wanted = {Holder.CUSTODIAN: self.held_by, Holder.OWNER: self.owned_by}
        shares = [Share(twin_id, "", period) for twin_id in twin_ids]
        unknown = set[str]()
        for holder, member in wanted.items():
            if not member and holder is not self.group_by:
                continue
            whole = shares
            shares = []
            for share, (own, part) in _with_tenures(view, whole, holder):
                if not own:
                    unknown.add(share.twin_id)
                elif member in (None, own):
                    group = own if holder is self.group_by else share.member
                    shares.append(Share(share.twin_id, group, part))
                check_count(len(shares))
        warnings.require_members(view, self.held_by, self.owned_by)
        notes = list[str]()
        if unknown:
            notes.append(
                "The mirror lacks blocks, and so does not know who had these twins in a part of the"
                f" period, which is left out: {first_few(sorted(unknown), _NAMED_MAX)}."
            )
        return shares, tuple(notes)


ANYBODY: Final = Holding()


def check_count(count: int) -> None:
    """Raises BAD_REQUEST for more twins or shares than one question may have."""
    if count > SHARES_MAX:
        detail = (
            f"a question by custodian or owner takes at most {SHARES_MAX:,} twins or legs; choose a"
            " model or a shorter period"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)


def _with_tenures(
    view: View, shares: Sequence[Share], holder: Holder
) -> Iterator[tuple[Share, Tenure]]:
    """Yields each share with each tenure's part of it."""
    for first in range(0, len(shares), _TWINS_AT_ONCE):
        batch = shares[first : first + _TWINS_AT_ONCE]
        tenures = custody.tenures(view, [*{share.twin_id for share in batch}], holder)
        for share in batch:
            refuse_when_late(view.connection)
            for member, period in tenures[share.twin_id]:
                if part := period.within(share.period):
                    yield share, Tenure(member, part)
