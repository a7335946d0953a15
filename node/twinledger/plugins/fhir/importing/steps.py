"""The steps of an import of FHIR: find the twins, compare, and store files before samples."""

import asyncio
import re
import secrets
from functools import cached_property
from operator import is_not
from typing import Any, Final

from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.format_planner import Client, FormatPlanner
from twinledger.bulk.importing.lookups import as_complete_twin, existing_twins
from twinledger.bulk.importing.plan import Choices, OnConflict
from twinledger.bulk.importing.staging import Staging
from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.content.opening import Opener
from twinledger.client.content.staging import Stager
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.sending.packing import Cost
from twinledger.core.consortium.identities import identity_key
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.twins.content.rights import holders_of, member_of_reader
from twinledger.core.twins.private.defaults import decode_private_models, private_models_key
from twinledger.plugins.fhir.documents.reading import Entry
from twinledger.plugins.fhir.documents.resources import OBSERVATION, summary
from twinledger.plugins.fhir.importing.filing import Filing, LocatedEntry, locate
from twinledger.plugins.fhir.importing.series import Series, SeriesComparison, touched_series
from twinledger.plugins.fhir.importing.updates import (
    Update,
    destroy_leftovers,
    send_register,
    send_update,
)
from twinledger.plugins.fhir.importing.withholding import Withholding
from twinledger.plugins.fhir.stored.dossiers import (
    DETAILS,
    LABELS,
    RESULTS,
    SUBJECT,
    Dossier,
    Version,
    label_of,
)
from twinledger.plugins.fhir.stored.guards import retention_error
from twinledger.plugins.fhir.stored.register import Register

_SOURCE: Final = re.compile(r"[a-z][a-z0-9]{0,19}")
_NAME_LENGTH_MAX: Final = 500
_MOVED: Final = (
    "results change their patient: the files lose the earlier versions for good, but the"
    " corrections keep their numbers"
)
_VISIBLE: Final = "every member sees in which hours a twin has results, and when one is corrected"
_WITHOUT_NARRATIVES: Final = (
    "resources that lose their narrative or their patient's display, which can hold a name: {:,};"
    " --share-narratives keeps those"
)
_TURN: Final = 1_000
"""The number of resources after which the event loop gets a turn."""


class FhirImport(FormatPlanner):
    """Imports Patient, Device and Observation resources. Each comparison replaces the last."""

    _register: Register
    _withholding: Withholding
    _narratives: int
    """How many resources are stored without their narrative."""
    _located: list[LocatedEntry]
    _updates: dict[str, Update]
    _leftovers: dict[str, set[str]]
    """By twin, the Observations that have `Dossier.leftovers` there."""

    @cached_property
    def _new_key(self) -> str:
        """The key, if the ledger has none. It stays, so that comparing again gives one plan."""
        return secrets.token_hex(32)

    async def stage(self, client: Client, staging: Staging) -> None:  # noqa: ARG002
        """Finds each resource's twin. It stages none, since a refused resource must make none."""
        _check(self.choices, self.model)
        member = member_of(client.writer.sender.signer().identity)
        await _require_no_retention(client, member)
        self._register = Register(member, self.choices.source, self._new_key)
        opener = Opener(client.session)
        await self._register.read(client.session, client.reads, opener, self.timeout_seconds)
        self._withholding = Withholding.of(self.choices, member)
        given = [entry.content for entry in self.entries]
        entries = [*map(self._withholding.stored, given)]
        self._narratives = sum(map(is_not, entries, given, strict=True))
        self._located = locate(entries, self._register)

    async def compare(self, client: Client, comparison: Comparison) -> None:
        """Plans the twins, their files and values, and their series."""
        register = self._register
        opener = Opener(client.session)
        readers = await self._readers(client, opener)
        dossiers = await self._dossiers(client, opener)
        filing = Filing(comparison, register, dossiers, readers, self._located, self._withholding)
        # A result that moves to an erased patient is known only by its version in another twin.
        erased = {twin_id for twin_id, stored in dossiers.items() if stored.is_erased}
        for number, located in enumerate(
            sorted(self._located, key=lambda candidate: candidate.twin_id in erased)
        ):
            filing.add(located)
            if number % _TURN == 0:
                await asyncio.sleep(0)
        self._updates, series = {}, dict[str, list[Series]]()
        # The files' order may be that of the patients' names, and the ledger's order is public.
        for twin_id, filed in sorted(filing.filed.items()):
            dossier = dossiers[twin_id]
            series[twin_id] = touched_series(comparison, register, dossier, filed)
            for own in series[twin_id]:  # an interrupted import may have left samples to send
                own.obstacle = filing.obstacle(twin_id, RESULTS)
            values = self._values(dossier, series[twin_id], filing.patients.get(twin_id, ""))
            logs = [*dossier.logs.values()]
            copies = self.choices.copies
            update = Update(twin_id, dossier.twin, values, logs, readers, copies)
            self._plan(comparison, update, next(iter(filed.values())))
            await asyncio.sleep(0)
        self._plan_register(comparison, readers)
        samples = SeriesComparison(client, comparison, self.timeout_seconds)
        await samples.compare(series, self.choices.privacy._replace(readers=readers))
        self._leftovers = {}
        for twin_id, touched in series.items():
            if not (
                dossiers[twin_id].has_lost(RESULTS)
                or any(series.is_unsettled for series in touched)
            ):
                leftovers = dossiers[twin_id].leftovers(filing.filed[twin_id], register.patients_of)
                await self._plan_destruction(client, comparison, twin_id, leftovers)
        comparison.stop = comparison.stop or _conflict(comparison, self.choices)

    async def _plan_destruction(
        self, client: Client, comparison: Comparison, twin_id: str, leftovers: list[Version]
    ) -> None:
        """Plans to destroy the versions that hold another patient's data."""
        if not leftovers:
            return
        erasure = operations.erase_content(twin_id, leftovers[0].path)
        self._leftovers[twin_id] = {leftover.name for leftover in leftovers}
        comparison.new["files"] += 1
        if len(self._leftovers) == 1:
            comparison.notes.append(_MOVED)
        try:
            await client.writer.sender.simulate([erasure], self.timeout_seconds)
        except Rejected as error:
            detail = f"a result of {twin_id} changes its patient, so its file must be erased"
            step = "Import it as an identity that may erase there. Nothing was recorded."
            comparison.stop = LedgerError(error.code, detail, next_step=step)

    async def _readers(self, client: Client, opener: Opener) -> tuple[str, ...]:
        """Returns the readers of all that the import stores. A mistyped one stops it here."""
        named = await Stager(client.writer, opener).readers(self.choices.readers or ())
        state = await client.reads.consortium(self.timeout_seconds, allow_uncertified=False)
        if unknown := sorted(
            holder for holder in holders_of(named) if not state.consortium.member(holder)
        ):
            step = "Name other readers with --for. Nothing was recorded."
            raise LedgerError(Code.MEMBER_NOT_FOUND, unknown[0], next_step=step)
        for name in (
            reader.partition(":")[2] for reader in named if reader.startswith("identity:")
        ):
            if await client.reads.state_record(identity_key(IdentityName(name))) is None:
                raise LedgerError(Code.BAD_READERS, f"there is no identity {name}")
        return named or (f"member:{self._register.member}",)

    async def _dossiers(self, client: Client, opener: Opener) -> dict[str, Dossier]:
        twin_ids = {
            twin_id for located in self._located for twin_id in (located.twin_id, *located.others)
        } - {""}
        named = (self._register.patients_of(located.entry.resource) for located in self._located)
        all_twin_ids = twin_ids.union(*named)  # of these it only matters whether they are erased
        twins = await existing_twins(client.reads, all_twin_ids, all_twin_ids, lambda _: None)
        dossiers = {
            twin_id: Dossier(twin_id, as_complete_twin(twins.get(twin_id)))
            for twin_id in all_twin_ids
        }
        await for_each(
            twin_ids & twins.keys(),
            lambda twin_id: dossiers[twin_id].read(
                client.session, opener.holders, self.timeout_seconds
            ),
        )
        return dossiers

    def _values(self, dossier: Dossier, series: list[Series], patient: str) -> dict[str, Any]:
        """Returns the private values to set: the missing legends, and whose twin it is."""
        contents = dossier.twin.contents if dossier.twin else ()
        stored = {content.path for content in contents if not content.erased}
        values: dict[str, Any] = {
            stated.name: stated.legend
            for stated in series
            if stated.stated and f"reported/{stated.name}" not in stored
        }
        if dossier.logs[DETAILS].added:
            resource = next(
                resource for resource in dossier.present() if resource.kind != OBSERVATION
            )
            values[DETAILS] = summary(resource.content) | ({"patient": patient} if patient else {})
        elif not stored:
            subjects = (resource.subject.name for resource in dossier.present() if resource.subject)
            if (name := next(subjects, "")) and "#" not in name:
                values[SUBJECT] = name[:_NAME_LENGTH_MAX]
        return values

    def _plan(self, comparison: Comparison, update: Update, entry: Entry) -> None:
        twin_id, twin = update.twin_id, update.twin
        if twin:
            comparison.existing[twin_id], comparison.models[twin_id] = twin, twin.model
            comparison.present["twins"] += 1
        elif update.file_count:
            label = comparison.models[twin_id] = label_of(twin_id)
            creation = operations.create_twin(twin_id, model=label)
            raw = creation.SerializeToString()
            cost = Cost.of(creation, comparison.limits)
            write = Write(raw, cost, "twins", 1, (twin_id,), entry.exact_position)
            comparison.plan(comparison.creations, write)
        if update.values or update.file_count:
            self._updates[twin_id] = update
            comparison.new.update(private_values=len(update.values), files=update.file_count)

    def _plan_register(self, comparison: Comparison, readers: tuple[str, ...]) -> None:
        register = self._register
        register.conclude()
        if not self._updates:
            return
        comparison.notes.append(f"the resources are private, for {', '.join(readers)}")
        if self._narratives:
            comparison.notes.append(_WITHOUT_NARRATIVES.format(self._narratives))
        comparison.notes.append(_VISIBLE)
        comparison.new.update(files=register.log.change_count)
        if register.is_new:
            comparison.new.update(twins=int(register.twin is None), private_values=1)
            text = f"the new secret key for the twins' ids stays in {register.twin_id}"
            comparison.notes.append(f"{text}, for {register.member} alone")

    async def send_first(self, client: Client, delivery: Delivery) -> None:
        """Stores the key and the index, without which no import would find the twins again."""
        if self._updates:
            await send_register(client, delivery, self._register, self.timeout_seconds)

    async def send_before_samples(self, client: Client, delivery: Delivery) -> None:
        """Stores the files and values of several twins at a time."""
        updates, timeout_seconds = self._updates, self.timeout_seconds
        await for_each(
            updates,
            lambda twin_id: send_update(client, delivery, updates[twin_id], timeout_seconds),
        )

    async def send_last(self, client: Client, delivery: Delivery) -> None:
        """Destroys the leftovers."""
        for twin_id, names in self._leftovers.items():
            if receipt := await destroy_leftovers(
                client, twin_id, names, self._register, self.choices.copies, self.timeout_seconds
            ):
                delivery.note_recorded("files", 1, [receipt])

    def reworded(self, warning: Finding) -> Finding:
        """Advises a grant for the models, where each value and series would ask for its own."""
        reader = warning.fields.get("reader")
        if not reader or warning.fields["twin"] == self._register.twin_id:
            return warning
        labels = sorted({label_of(twin_id) for twin_id in (*self._updates, warning.fields["twin"])})
        grants = (
            Step.GRANT_MODEL.inline(model=label, subject=reader, permission="read")
            for label in labels
        )
        is_member = reader == f"member:{member_of_reader(reader)}"
        who = f"{reader}, except its admins and auditors," if is_member else reader
        text = f"{who} may not read all of this import. Grant that with {' and '.join(grants)}."
        return Finding(warning.code, text, **warning.fields)


async def _require_no_retention(client: Client, member: str) -> None:
    raw = None
    with suppress_codes(Code.ACCESS_DENIED):  # only a proof of absence can be denied
        raw = await client.reads.state_record(private_models_key(member))
    models = decode_private_models(raw) if raw else {}
    for label in (
        model_id
        for model_id in LABELS.values()
        if model_id in models and models[model_id].keep_days
    ):
        raise retention_error(f"the retention of the private model {label}", "End that retention")


def _conflict(comparison: Comparison, choices: Choices) -> LedgerError | None:
    """Returns the error for conflicts, whose usual advice is about samples. Refusals come first."""
    conflicts = comparison.conflicts.grouped()
    is_refused = bool(comparison.refusals.grouped())
    is_first = choices.skip_refused or not is_refused
    if not (conflicts and is_first and choices.on_conflict is OnConflict.STOP):
        return None
    step = (
        "--on-conflict skip keeps the stored resources, and --on-conflict write replaces them and"
        " corrects their samples. Nothing was recorded."
    )
    return LedgerError(Code.IMPORT_CONFLICT, str(conflicts[0]), next_step=step)


def _check(choices: Choices, model: str) -> None:
    """Raises for the options that FHIR cannot be imported with."""
    if choices.readers is None:
        detail = "FHIR is imported only in private, so it needs readers"
        step = "Name them with --for, such as --for member:NAME for your own member alone."
        raise LedgerError(Code.BAD_REQUEST, detail, fields={"options": "readers"}, next_step=step)
    holders_of(choices.readers)
    if choices.privacy.keep_days:
        raise retention_error("--keep", "Leave it out")
    if model or choices.reason:
        detail = "FHIR takes no --model, and no --correct: an amended result corrects by itself"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if choices.source and not _SOURCE.fullmatch(choices.source):
        detail = "--source is a word of up to 20 small letters and digits, such as lab2"
        raise LedgerError(Code.BAD_REQUEST, detail)
