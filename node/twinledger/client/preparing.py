"""`ledger.prepare`: builds the operations that depend on what the ledger holds.

`operations` builds an operation from its arguments alone. A sale, a migration or a correction must
read first, and this module does that reading for a caller who asks for approval instead of sending.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from twinledger.client import models, operations
from twinledger.client.content.opening import Opener
from twinledger.client.models import Document
from twinledger.client.operations import Change, Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.records.content import PreparedChange
from twinledger.client.samples import Samples
from twinledger.client.wire import Value
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count, Seconds, Time
from twinledger.system.arguments.names import PathName, TwinName

if TYPE_CHECKING:
    from twinledger.client import access, alarms, custody, identities, migrating
    from twinledger.client import rules as rules_module
    from twinledger.client.content import contents
    from twinledger.client.correcting import corrector, periods
    from twinledger.client.plans.consequences import needed_parties
    from twinledger.core.twins.operations import share_exposure
else:
    share_exposure = deferred("twinledger.core.twins.operations.share_exposure")
    access = deferred("twinledger.client.access")
    alarms = deferred("twinledger.client.alarms")
    custody = deferred("twinledger.client.custody")
    identities = deferred("twinledger.client.identities")
    rules_module = deferred("twinledger.client.rules")
    needed_parties = deferred("twinledger.client.plans.consequences.needed_parties")
    migrating = deferred("twinledger.client.migrating")
    contents = deferred("twinledger.client.content.contents")
    corrector = deferred("twinledger.client.correcting.corrector")
    periods = deferred("twinledger.client.correcting.periods")


@checked_methods
class Preparations:
    """The operations of calls that read before they write, available as `ledger.prepare`.

    Each method makes the checks of the call that it is named after, and returns the operations for
    `Approvals.ask`. It sends nothing.
    """

    def __init__(self, writer: Writer, opener: Opener) -> None:
        self._writer = writer
        self._opener = opener

    async def transfer(
        self,
        twin_id: TwinName,
        new_owner: str,
        *,
        rules: Sequence[str] | None = None,
        keep_custody: bool = False,
        expected_version: int | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> list[Operation]:
        """Prepares `AccessControl.transfer`, with the rules that follow the twin."""
        sale = await access.prepare_transfer(
            self._writer.session, twin_id, new_owner, rules, expected_version, timeout_seconds
        )
        sale.transfer_twin.keeps_custody = keep_custody
        return [sale]

    async def migrate(
        self,
        twin_id: TwinName,
        model: str,
        changes: Iterable[Change] = (),
        *,
        set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
        delete: Iterable[PathName] = (),
        desired: Mapping[PathName, Value] | None = None,
        unrelate: Iterable[str] = (),
        timeout_seconds: Seconds | None = None,
    ) -> list[Operation]:
        """Prepares `Twins.migrate`.

        Raises:
            DoesNotFit: with all that the new model does not allow.
        """
        update = operations.update_twin(twin_id, changes, set=set, delete=delete, desired=desired)
        model = await self._writer.planner.resolver.registered(model)
        migration = migrating.Migration.of(self._writer, update, model, unrelate, timeout_seconds)
        return await migration.for_approval()

    async def close_alarm(
        self,
        twin_id: TwinName,
        name: PathName,
        *,
        through_version: Count | None = None,
        seen_at: Time | None = None,
        reason: str = "",
        timeout_seconds: Seconds | None = None,
    ) -> list[Operation]:
        """Prepares `Twins.close_alarm`."""
        request = alarms.ClosingRequest(twin_id, name, through_version, reason, seen_at)
        closing, _survey, _version = await alarms.closing(self._writer, request, timeout_seconds)
        return [closing]

    async def report_custody(
        self, twin_id: TwinName, reason: str, *, lost: bool, at: Time | None = None
    ) -> list[Operation]:
        """Prepares `CustodyChanges.report`."""
        return [await custody.prepare_report(self._writer, twin_id, reason, lost=lost, at=at)]

    async def correct(
        self,
        twin_id: TwinName,
        series: PathName,
        time: Time,
        value: Value,
        *,
        reason: str,
        old: Value = None,
        samples: Samples | None = None,
    ) -> list[Operation]:
        """Prepares `Twins.correct`; raises as `correct_many`."""
        wanted = corrector.Wanted.of(time, old, value)
        return await self._corrector(twin_id, series, reason, samples).for_approval([wanted])

    async def withdraw(
        self,
        twin_id: TwinName,
        series: PathName,
        time: Time,
        *,
        reason: str,
        until: Time | None = None,
        old: Value = None,
        samples: Samples | None = None,
    ) -> list[Operation]:
        """Prepares `Twins.withdraw`; raises as `correct_many`."""
        series_corrector = self._corrector(twin_id, series, reason, samples)
        wanted = await periods.withdrawals(series_corrector, time, until, old)
        return await series_corrector.for_approval(wanted)

    async def correct_many(
        self,
        twin_id: TwinName,
        series: PathName,
        changes: Iterable[SampleChange],
        *,
        reason: str,
        samples: Samples | None = None,
    ) -> list[Operation]:
        """Prepares `Twins.correct_many`: the recounts of the hour, and then its correction.

        Raises:
            LedgerError: NOT_APPROVABLE for a private series, or for changes in several hours.
        """
        wanted = map(corrector.Wanted, changes)
        return await self._corrector(twin_id, series, reason, samples).for_approval(wanted)

    async def share(
        self,
        twin_id: TwinName,
        name: PathName,
        readers: Iterable[str] = (),
        *,
        keep: str | timedelta | None = None,
        make_private: bool = False,
        share_labels: Iterable[str] = (),
        share_narratives: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> PreparedChange:
        """Prepares `Contents.share`."""
        transactions = await contents.prepare_share(
            self._contents,
            twin_id,
            name,
            readers,
            timeout_seconds,
            keep=keep,
            make_private=make_private,
            share_labels=share_labels,
            share_narratives=share_narratives,
        )
        return PreparedChange(transactions, public=share_exposure.needs_share_check(twin_id))

    async def unshare(
        self,
        twin_id: TwinName,
        name: PathName,
        readers: Iterable[str],
        *,
        timeout_seconds: Seconds | None = None,
    ) -> PreparedChange:
        """Prepares `Contents.unshare`."""
        return PreparedChange(
            await contents.prepare_unshare(self._contents, twin_id, name, readers, timeout_seconds)
        )

    async def erase(
        self,
        twin_id: TwinName,
        name: PathName = "",
        *,
        everything: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> PreparedChange:
        """Prepares `Contents.erase`, and lists what it would destroy."""
        if everything == bool(name):
            raise LedgerError(Code.BAD_REQUEST, "erase needs either a name or everything=True")
        selection = await contents.selected(
            self._contents, twin_id, name, timeout_seconds, to_erase=True
        )
        series_readers = {
            series: sorted({reader for binding in bindings for reader in binding.present_readers})
            for series, bindings in selection.series.periods.items()
        }
        return PreparedChange(
            selection.erase_transactions(),
            erased_contents=selection.contents,
            erased_series=series_readers,
        )

    async def admit(
        self,
        identity: str,
        public_key: bytes,
        role: Role,
        *,
        valid_from: Time = 0,
        valid_until: Time = 0,
        key_proof: bytes = b"",
        timeout_seconds: Seconds | None = None,
    ) -> list[Operation]:
        """Prepares `Identities.admit`, with the endorsement that a new admin needs."""
        endorsement = await identities.endorsement_for(
            self._writer, identity, public_key, role, timeout_seconds
        )
        admission = operations.admit_identity(
            identity, public_key, role, valid_from, valid_until, endorsement, key_proof
        )
        return [admission]

    async def revoke(
        self, identity: str, *, force: bool = False, timeout_seconds: Seconds | None = None
    ) -> list[Operation]:
        """Prepares `Identities.revoke`."""
        revocation = operations.revoke_identity(identity)
        if not force:
            await needed_parties.check_revocation(self._writer.session, [identity], timeout_seconds)
        return [revocation]

    async def add_rule(
        self,
        rule: str | Path,
        *,
        offer_to: Sequence[str] = (),
        accept: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> list[Operation]:
        """Prepares `RuleRegistry.add`. There are no operations if it would change nothing."""
        return await rules_module.rule_addition(
            self._writer, rule, offer_to, timeout_seconds, accept=accept
        )

    async def add_models(
        self, *documents: Document, timeout_seconds: Seconds | None = None
    ) -> list[Operation]:
        """Prepares `Models.add`. There are no operations if it would change nothing.

        Raises:
            LedgerError: NOT_APPROVABLE if the models need several transactions.
        """
        parsed = await models.read_models(self._writer.reads, documents, timeout_seconds)
        transactions = await models.registrations(self._writer, parsed, timeout_seconds)
        if len(transactions) > 1:
            detail = f"the models need {len(transactions)} transactions. Nothing was sent"
            raise LedgerError(Code.NOT_APPROVABLE, detail)
        return [*transactions[0]] if transactions else []

    def make_private(
        self, model: str, readers: Iterable[str] = (), *, keep: str | timedelta | None = None
    ) -> list[Operation]:
        """Prepares `Models.make_private`."""
        return [models.making_private(self._writer, model, readers, keep)]

    @cached_property
    def _contents(self) -> "contents.Contents":
        writer = self._writer
        return contents.Contents(writer.session, writer, writer.reads, self._opener)

    def _corrector(
        self, twin_id: str, series: str, reason: str, samples: Samples | None
    ) -> "corrector.SeriesCorrector":
        writer = self._writer
        return corrector.SeriesCorrector(
            writer.session, writer, writer.reads, twin_id, series, reason, samples
        )
