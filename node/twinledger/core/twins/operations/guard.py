"""The checks before an operation changes a twin, and what their errors may disclose.

The detail of an operation's error is handed to the transaction's first author, who may be allowed
to write what it may not read. A detail may always repeat the operation and name a limit. Anything
from the twin's records needs `Guard.shows` or `Guard.shows_twin` first.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import CountedState
from twinledger.core.twins.access import KEEPERS, Access, signed_enough
from twinledger.core.twins.access_rules import WHOLE_TWIN, Permission, SignOff
from twinledger.core.twins.fleets import charged_access
from twinledger.core.twins.policy import NO_POLICY
from twinledger.core.twins.records import TwinRecord

_LEVEL_WORK: Final = 5


class Guard:
    """A twin with its access rules at the block's time, and the authors who want to change it."""

    __slots__ = ("access", "authors", "rebuilding", "twin")

    def __init__(
        self,
        twin: TwinRecord,
        access: Access,
        authors: tuple[IdentityRecord, ...],
        *,
        rebuilding: bool,
    ) -> None:
        self.twin: Final = twin
        self.access: Final = access
        self.authors: Final = authors
        self.rebuilding: Final = rebuilding

    @staticmethod
    def of(state: CountedState, twin: TwinRecord, context: Context) -> Guard:
        """Returns the guard of a twin for one operation."""
        access = charged_access(state, twin, context.time_us, context.budget)
        return Guard(twin, access, context.authors, rebuilding=context.rebuilding)

    def require(
        self, permission: Permission, paths: Sequence[str], expected_version: int | None
    ) -> None:
        """Checks the permission and the sign-offs at each path, then the version.

        Raises:
            LedgerError: ACCESS_DENIED, SIGN_OFF_MISSING or VERSION_MISMATCH.
        """
        if self.rebuilding:
            return
        access = self.access
        if access.policy is NO_POLICY:  # the default rules decide all paths alike
            if paths:
                self.require_at(permission, paths[0])
        else:
            for path in paths:
                self.require_at(permission, path)
            for sign_off in access.sign_offs(permission, *paths):
                self.require_signed(sign_off)
        if expected_version is not None:
            self.require_version(expected_version, paths[0] if paths else WHOLE_TWIN)

    def require_version(self, expected_version: int | None, path: str) -> None:
        """Raises VERSION_MISMATCH if a version is expected, and the twin is at another."""
        twin = self.twin
        if expected_version is not None and twin.version != expected_version:
            detail = f"{twin.twin_id} is not at the expected version {expected_version}"
            if self.shows_twin(path):
                detail = (
                    f"{twin.twin_id} is at version {twin.version}, "
                    f"not the expected {expected_version}"
                )
            raise LedgerError(Code.VERSION_MISMATCH, detail)

    def require_at(self, permission: Permission, path: str) -> None:
        """Raises ACCESS_DENIED unless an author has a permission. It checks no sign-off."""
        for author in self.authors:
            if self.access.decide(author, permission, path).allowed:
                return
        raise LedgerError(Code.ACCESS_DENIED, self._denial(permission, path))

    def require_signed(self, sign_off: SignOff) -> None:
        """Raises SIGN_OFF_MISSING if too few of a sign-off's parties have signed."""
        if self.rebuilding or signed_enough(sign_off, self.authors):
            return
        detail = f"this change of {self.twin.twin_id} needs more signatures"
        if self.shows_twin(sign_off.path):  # then `access explain` lists the sign-off too
            parties = ", ".join(party.text for party in sign_off.parties)
            detail = f"to change {self.part(sign_off.path)}, {sign_off.required} of these must sign"
            detail += f": {parties}"
        raise LedgerError(Code.SIGN_OFF_MISSING, detail)

    def require_no_guard_inside(self, paths: Iterable[str]) -> None:
        """Raises GUARDED_PART if maps at these paths could get around a rule for their entries."""
        if self.rebuilding:
            return
        if path := self.access.policy.guarded_inside(paths, self.access.time_us):
            raise LedgerError(Code.GUARDED_PART, self.part(path))

    def shows(self, path: str) -> bool:
        """Returns whether the first author may read a path."""
        return self.access.decide(self.authors[0], Permission.READ, path).allowed

    def shows_twin(self, path: str) -> bool:
        """Returns whether the first author sees the twin, by reading it whole or at `path`.

        `Access.shows` tries every rule, which costs more than the work of an operation covers.
        """
        return self.shows(WHOLE_TWIN) or self.shows(path)

    def discreet(self, error: LedgerError, path: str) -> LedgerError:
        """Returns a refusal at a path; it names the model only to an author who sees the twin."""
        if error.code is not Code.MODEL_VIOLATION or self.shows_twin(path):
            return error
        return LedgerError(error.code, f"{self.part(path)}; only its readers are given the reason")

    def part(self, path: str) -> str:
        """Returns a part of the twin for an error: ``reported/flow of pump-7``, or ``pump-7``."""
        return f"{path} of {self.twin.twin_id}" if path else self.twin.twin_id

    def _denial(self, permission: Permission, path: str) -> str:
        first, *others = [author.identity for author in self.authors]
        who = f"{first} and the other authors have" if others else f"{first} has"
        return f"{who} no {(permission.name or '').lower()} permission for {self.part(path)}"


def rules_work(path: str, authors: int) -> int:
    """Returns the cost of finding each author's rules for a property, series or command."""
    levels = path.count("/") + 3  # with the top and the whole twin
    return _LEVEL_WORK * levels * authors


def has_keeper(context: Context, member: MemberName) -> bool:
    """Returns whether any author is an admin or operator of a member."""
    return any(author.role in KEEPERS and author.member == member for author in context.authors)


def require_keeper(context: Context, member: MemberName, action: str) -> None:
    """Checks that at least one author may create a member's twins or accept twins for it.

    Raises:
        LedgerError: ACCESS_DENIED, which names the `action`.
    """
    if not (has_keeper(context, member) or context.rebuilding):
        detail = f"{action} needs the signature of an admin or operator of {member}"
        raise LedgerError(Code.ACCESS_DENIED, detail)
