"""Plans the transactions that share, unshare and erase a twin's content and private series."""

from collections.abc import Sequence
from typing import Final

from twinledger.client import operations
from twinledger.client.content import selecting
from twinledger.client.content.series import TOP, NamedSeries, in_transactions
from twinledger.client.operations import Operation
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.collections import is_custodian, is_holder, named_holders
from twinledger.system.warning import warn

_ERASURE_WORK: Final = 2_000
"""More than the erasure of content costs for each author."""


class Selection:
    """All that is private at or below a name in a twin.

    Attributes:
        twin: The twin.
        contents: The private properties and files that are not erased.
        series: The private series.
    """

    def __init__(self, twin: Twin, name: str, member: str, limits: Limits, authors: int) -> None:
        self.twin: Twin = twin
        self._name = name
        self._limits = limits
        self._authors = authors
        self._records = selecting.records_named(twin, name)
        self.series: NamedSeries = NamedSeries(twin, name, member, limits, authors)
        self.contents: list[Content] = [record for record in self._records if not record.erased]
        self._of_buyer: Sequence[Content] = ()
        if self.series.former_owner and self.series.periods:
            # Content goes with the twin, and its refusal would stop the rest.
            self._of_buyer = self.contents
            self.contents = []

    def share_transactions(
        self, readers: frozenset[str], keep_days: int | None, *, makes_private: bool
    ) -> list[list[Operation]]:
        """Returns the transactions of `Contents.share`."""
        name = self._name
        is_series = bool(self.series.records) or makes_private
        tops = {
            content.path.partition("/")[0] + "/" for content in (*self.contents, *self._of_buyer)
        }
        if len(tops := tops | ({TOP} if is_series else set())) > 1:
            # Sharing cannot be taken back, so a name must not reach further than it was meant to.
            choices = " or ".join(top + name for top in sorted(tops))
            raise LedgerError(Code.BAD_REQUEST, f"{name} is ambiguous: name {choices}")
        if not is_series:
            self._require_any()
            if keep_days is not None:
                raise LedgerError(Code.BAD_REQUEST, f"{name} is no series, so it cannot expire")
            return [selecting.sharing_changes(self.twin.id, self.contents, readers, adding=True)]
        if not (binds := self.series.share_operations({*readers}, keep_days, adds=makes_private)):
            self.series.require_periods()
            detail = f"{name} of {self.twin.id} has those readers and that retention already"
            raise LedgerError(Code.BAD_READERS, detail)
        return in_transactions([], binds, self._limits)

    def unshare_transactions(self, readers: frozenset[str]) -> list[list[Operation]]:
        """Returns the transactions of `Contents.unshare`."""
        self._require_any()
        twin_id = self.twin.id
        changes = []
        of_contents = readers
        if self.series.periods:
            of_contents = readers & {
                reader for content in self.contents for reader in content.readers
            }
            if not readers or readers - of_contents - self.series.readers:
                present = ", ".join(sorted(self.series.readers))
                detail = f"the readers of {self._name} of {twin_id} are {present}"
                raise LedgerError(Code.BAD_READERS, f"{detail}, and only those can be removed")
        if of_contents or not self.series.periods:
            changes = selecting.sharing_changes(twin_id, self.contents, of_contents, adding=False)
        warn([*self.series.other_owner_warnings(readers), *self._left_by_unsharing(readers)])
        return in_transactions([changes], self.series.unshare_operations(readers), self._limits)

    def erase_transactions(self) -> list[list[Operation]]:
        """Returns the transactions of `Contents.erase`."""
        twin, limits = self.twin, self._limits
        left = selecting.left_by_erasure(twin, self._name)
        if left and not (self._records or self.series.records):
            raise LedgerError(Code.CONTENT_NOT_FOUND, f"{self._name or twin.id}; {left[0]}")
        self._require_any()
        warn([*left, *self.series.other_owner_warnings(), *self._still_stored([])])
        erasures = [operations.erase_content(twin.id, content.path) for content in self.contents]
        most = limits.max_block_work // (_ERASURE_WORK * self._authors)
        count = max(1, min(limits.max_operations, most))
        parts = [erasures[start : start + count] for start in range(0, len(erasures), count)]
        return in_transactions(parts, self.series.erase_operations(), limits)

    def _require_any(self) -> None:
        if not self.contents:
            self.series.require_periods()
            if not self.series.periods:
                code = Code.CONTENT_ERASED if self._records else Code.CONTENT_NOT_FOUND
                raise LedgerError(code, f"{self._name or 'the content'} of {self.twin.id}")

    def _left_by_unsharing(self, readers: frozenset[str]) -> list[Finding]:
        staying = self.series.readers - readers
        texts = [
            f"{member} still holds samples, for {', '.join(others)}."
            for member in sorted(named_holders(readers))
            if (others := sorted(reader for reader in staying if is_holder([reader], member)))
        ]
        legs = (
            binding
            for bindings in self.series.periods.values()
            for binding in bindings
            if binding.named
        )
        if any(map(is_custodian, staying)):
            texts += [
                f"{member} reads again as the custodian, after the next hand-over to it or the"
                " next change of readers. To prevent that, remove the reader custodian."
                for member in sorted(named_holders(readers) & {leg.custodian for leg in legs})
            ]
        if public := [
            series.name for series in self.twin.series if series.name in self.series.periods
        ]:
            texts.append(f"every member keeps the earlier public samples of {', '.join(public)}.")
        return self._still_stored(texts)

    def _still_stored(self, texts: list[str]) -> list[Finding]:
        if paths := ", ".join(content.path for content in self._of_buyer):
            texts = [*texts, f"these went to {self.twin.owner} with the twin, and stay: {paths}."]
        return findings("STILL_STORED", texts, twin=self.twin.id)
