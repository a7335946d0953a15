"""`ledger.models`: registers DTDL documents as models, and reads models."""

import asyncio
import json
import os
from collections.abc import AsyncGenerator, Container, Iterable, Mapping, Sequence
from datetime import timedelta
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from twinledger.client.connection.failures import Rejected
from twinledger.client.operations import Operation, register_model, set_private_model
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.model_records import completed, resolve, with_needed
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.namespaces import require_namespaces
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models import ModelRecord
from twinledger.core.twins.models.describing import difference
from twinledger.core.twins.private.defaults import (
    PrivateModel,
    decode_private_models,
    private_models_key,
)
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Seconds
from twinledger.system.consent import consenting
from twinledger.system.files.user_files import hidden_model_files, read_model_files
from twinledger.system.warning import warn
from twinledger.v1 import consortium_service_pb2
from twinledger.v1.model_pb2 import Model

if TYPE_CHECKING:
    from twinledger.client.dtdl import parser, writing
    from twinledger.client.dtdl import problems as dtdl_problems
    from twinledger.client.private_series import privacy
    from twinledger.client.sending import packing
else:
    privacy = deferred("twinledger.client.private_series.privacy")
    packing = deferred("twinledger.client.sending.packing")
    parser = deferred("twinledger.client.dtdl.parser")
    dtdl_problems = deferred("twinledger.client.dtdl.problems")
    writing = deferred("twinledger.client.dtdl.writing")

Document: TypeAlias = str | os.PathLike[str] | Mapping[str, Any] | Sequence[Mapping[str, Any]]
"""The path of a DTDL file or of a folder of them, or a document as `json.load` returns it."""

_NAMED_MAX: Final = 5
Interfaces: TypeAlias = list[dict[str, Any]]
"""DTDL as JSON. In a class with a method `list`, Python 3.14 would take that for the type."""


class InvalidDocuments(LedgerError):  # noqa: N818 - it is a finding about the documents
    """The documents cannot be registered, and nothing was sent.

    Attributes:
        problems: Each with its document, model, path and rule, as `model check` prints them.
    """

    def __init__(self, problems: "Sequence[dtdl_problems.Problem]") -> None:
        super().__init__(Code.MODEL_INVALID, _first_of([str(problem) for problem in problems], " "))
        self.problems: tuple[dtdl_problems.Problem, ...] = tuple(problems)

    @property
    def may_have_more(self) -> bool:
        """Whether the check stopped at its limit of problems."""
        return len(self.problems) == dtdl_problems.PROBLEMS_MAX


@frozen
class AddedModels:
    """The outcome of `Models.add`. Like the receipt of any write, it is unverified.

    Attributes:
        added: The ids of the models that this call registered, each after those that it needs.
        unchanged: The ids of those that were registered already, with the same content.
        receipts: The receipt of each transaction.
    """

    added: tuple[str, ...]
    unchanged: tuple[str, ...]
    receipts: tuple[TransactionReceipt, ...]


@checked_methods
class Models:
    """A ledger's models, as `ledger.models`. Every identity may read all of them."""

    def __init__(self, writer: Writer, reads: Reads) -> None:
        self._writer = writer
        self._reads = reads

    async def add(
        self, *documents: Document, dry_run: bool = False, timeout_seconds: Seconds | None = None
    ) -> AddedModels:
        """Registers the models of DTDL documents, in any order, in as few transactions as possible.

        They may build on registered models. Everything is checked before anything is sent. Models
        that are registered with the same content are skipped, so after an interruption call it
        again. `timeout_seconds` applies to each read and each transaction. With `dry_run` it
        stops after the checks, and `added` names what it would register.

        Raises:
            InvalidDocuments: the documents have problems.
            LedgerError: MODEL_EXISTS if an id is registered with other content; NAMESPACE_DENIED,
                naming every missing namespace; the errors of `Ledger.submit`.
        """
        models = await read_models(self._reads, documents, timeout_seconds)
        if dry_run:
            all_operations = [*chain(*await registrations(self._writer, models, timeout_seconds))]
            warn(await self._writer.planner.consequences(all_operations, timeout_seconds))
            new = {operation.register_model.model.id for operation in all_operations}
            return _added(models, new, [])
        receipts: list[TransactionReceipt] = []
        for repeats_left in reversed(range(len(models) + 1)):
            try:
                plan = await registrations(self._writer, models, timeout_seconds)
                for transaction in plan:
                    receipt = await self._writer.commit_all(transaction, timeout_seconds)
                    receipts.append(receipt)
                break
            except Rejected as rejected:
                # Another call was sooner, perhaps an interrupted one. Reads now see its block, so
                # each repeat has at least one model less to register.
                if rejected.code is not Code.MODEL_EXISTS or not repeats_left:
                    raise
        added = {event.subject for receipt in receipts for event in receipt.events}
        return _added(models, added, receipts)

    async def get(self, model_id: str, *, timeout_seconds: Seconds | None = None) -> ModelRecord:
        """Returns a model without what it inherits, and who registered it.

        Here as elsewhere, a short name such as `Pump` does for the id.

        Raises:
            LedgerError: MODEL_NOT_FOUND, which is proven only to admins and auditors; BAD_MODEL
                for the short name of several models or versions.
        """
        model_id = await self._id_of(model_id)
        records = await self._reads.models([model_id], timeout_seconds)
        if model_id not in records:
            raise LedgerError(Code.MODEL_NOT_FOUND, model_id)
        return records[model_id]

    async def resolve(
        self, model_id: str, *, timeout_seconds: Seconds | None = None
    ) -> dict[str, ModelRecord]:
        """Returns a model and all that it extends or has as components, each after those it needs.

        Raises:
            LedgerError: as `get` does.
        """
        return await resolve(self._reads, await self._id_of(model_id), timeout_seconds)

    async def export(
        self, *model_ids: str, prefix: str | None = None, timeout_seconds: Seconds | None = None
    ) -> Interfaces:
        """Returns models as DTDL interfaces that `add` registers as the same models.

        These are the named models and those whose ids begin with `prefix`, or else all. Each comes
        after the models that it extends or has as components, which are included.

        Raises:
            LedgerError: as `get` does, also if no id begins with `prefix`.
        """
        wanted = [await self._id_of(name) for name in model_ids]
        listed = {}
        if prefix is not None or not wanted:
            listed = {record.model.id: record async for record in self.list(prefix=prefix or "")}
            if prefix and not listed:
                raise LedgerError(Code.MODEL_NOT_FOUND, f"no id begins with {prefix}")
        named = await self._reads.models(wanted, timeout_seconds)
        if absent := [name for name in wanted if name not in named]:
            raise LedgerError(Code.MODEL_NOT_FOUND, _first_of(absent, ". "))
        records = await completed(self._reads, listed | named, timeout_seconds)
        documents, inexact = await asyncio.to_thread(_documents, records.values())
        warn(findings("MODEL_INCOMPLETE", inexact))
        if len(documents) > parser.MODELS_MAX:
            text = f"At most {parser.MODELS_MAX:,} of these models can be registered in one call."
            warn([Finding("MODEL_INCOMPLETE", text)])
        return documents

    async def make_private(
        self,
        model: str,
        readers: Iterable[str] = (),
        *,
        keep: str | timedelta | None = None,
        ignore_rules: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Keeps public samples out of all twins of a model or label that your member owns.

        Each of their series gets these readers, your member among them, with its next sample, and
        is kept as long as `keep` says, such as ``10y``. One that is private already stays as it
        is. It covers every version and subtype, and needs protocol 3 and an admin.

        Raises:
            LedgerError: RULE_READS_SERIES, unless `ignore_rules`; the errors of `Ledger.submit`.
        """
        operation = making_private(self._writer, model, readers, keep)
        with consenting(ignore_rules=ignore_rules):
            return await self._writer.commit(operation, timeout_seconds)

    async def end_private(
        self, model: str, *, timeout_seconds: Seconds | None = None
    ) -> TransactionReceipt:
        """Ends `make_private`. The series that are private by now stay so."""
        return await self._writer.commit(set_private_model(model, ()), timeout_seconds)

    async def private(self, *, owner: str = "") -> tuple[PrivateModel, ...]:
        """Returns the private models of `owner`, by default your member.

        That there are none is proven only to admins and auditors.

        Raises:
            LedgerError: MEMBER_NOT_FOUND.
        """
        member = names.member(owner or names.member_of(self._writer.sender.signer().identity))
        agreed = await self._reads.consortium(None, allow_uncertified=False)
        raw = None
        if agreed.consortium.member(member) is None:
            raise LedgerError(Code.MEMBER_NOT_FOUND, member)
        if Feature.PRIVATE_SERIES.is_in(agreed.protocol_in_force):
            with suppress_codes(Code.ACCESS_DENIED):  # only a proof of absence can be denied
                raw = await self._reads.state_record(private_models_key(member))
        return tuple(decode_private_models(raw).values()) if raw else ()

    def list(self, *, prefix: str = "") -> AsyncGenerator[ModelRecord]:
        """Yields the models whose ids begin with `prefix`, by id; pages are fetched as needed.

        Each model is proven, but the completeness of the list is not.
        """
        request = consortium_service_pb2.ListModelsRequest(
            prefix=names.model(prefix), page_size=PAGE_SIZE
        )
        return self._reads.model_list(request)

    async def _id_of(self, name: str) -> str:
        return await self._writer.planner.resolver.registered(names.model(name))


def making_private(
    writer: Writer, model: str, readers: Iterable[str], keep: str | timedelta | None
) -> Operation:
    """Returns the operation of `Models.make_private`."""
    member = names.member_of(writer.sender.signer().identity)
    terms = privacy.Privacy.of(readers, keep)
    return set_private_model(model, terms.completed(member), keep_days=terms.keep_days or 0)


async def registrations(
    writer: Writer, models: Sequence[Model], timeout_seconds: float | None
) -> Sequence[Sequence[Operation]]:
    """Checks the models against the ledger; returns the transactions for those it lacks."""
    new = await new_models(writer.reads, models, timeout_seconds)
    if not new:
        return []
    member = names.member_of(writer.sender.signer().identity)
    agreed = (await writer.reads.consortium(timeout_seconds, allow_uncertified=False)).consortium
    require_namespaces(agreed, member, [model.id for model in new])
    return packed(new, agreed.limits)


async def read_models(
    reads: Reads, documents: Sequence[Document], timeout_seconds: float | None
) -> tuple[Model, ...]:
    """Does what `parse_documents` does, for the arguments of `Models.add`."""
    texts, skipped = await asyncio.to_thread(_texts, documents)
    warn(findings("FILES_SKIPPED", skipped))
    return await parse_documents(reads, texts, timeout_seconds)


async def parse_documents(
    reads: Reads, texts: Mapping[str, bytes], timeout_seconds: float | None
) -> tuple[Model, ...]:
    """Returns the models of DTDL documents, which may build on registered ones, the needed first.

    It warns of what they declare without effect.

    Raises:
        InvalidDocuments: the documents have problems.
    """
    parsed = await asyncio.to_thread(parser.parse, texts)
    if parsed.missing:
        known = await with_needed(reads, parsed.missing, timeout_seconds)
        parsed = await asyncio.to_thread(
            parser.parse, texts, [record.model for record in known.values()]
        )
    if parsed.problems:
        raise InvalidDocuments(parsed.problems)
    warn(findings("MODEL_INCOMPLETE", parsed.omissions))
    if parsed.protocol_1_omissions:
        state = await reads.consortium(timeout_seconds, allow_uncertified=True)
        if not Feature.RELATIONSHIP_PROPERTIES.is_in(state.protocol_in_force):
            warn(findings("MODEL_INCOMPLETE", parsed.protocol_1_omissions))
    return parsed.models


async def new_models(
    reads: Reads, models: Sequence[Model], timeout_seconds: float | None
) -> list[Model]:
    """Returns the models that are not registered, in their order.

    Raises:
        LedgerError: MODEL_EXISTS if an id is registered with other content.
    """
    registered = await reads.models([model.id for model in models], timeout_seconds)
    _require_same(models, registered)
    return [model for model in models if model.id not in registered]


def _documents(records: Iterable[ModelRecord]) -> tuple[list[dict[str, Any]], list[str]]:
    """Returns the DTDL of models, and a warning if any was not made from DTDL and differs."""
    pairs = [(writing.document_of(record.model), record.model) for record in records]
    inexact = [model.id for document, model in pairs if not parser.converts_to(document, model)]
    warning = (
        "These models were not registered from DTDL, and their DTDL is invalid or gives a"
        f" different model: {_first_of(inexact, '. ')}."
    )
    return [document for document, _ in pairs], [warning] if inexact else []


def _added(
    models: Sequence[Model], added: Container[str], receipts: Sequence[TransactionReceipt]
) -> AddedModels:
    return AddedModels(
        tuple(model.id for model in models if model.id in added),
        tuple(model.id for model in models if model.id not in added),
        tuple(receipts),
    )


def packed(models: Iterable[Model], limits: Limits) -> list[list[Operation]]:
    """Returns the operations that register models, in order, for each transaction.

    Raises:
        LedgerError: MODEL_TOO_LARGE if one of them fits no transaction.
    """
    room = packing.Room.of(limits)
    items = []
    for model in models:
        operation = register_model(model)
        cost = packing.Cost.of(operation, limits)
        if room.share(cost) > 1:
            limit = "max_transaction_bytes" if cost.size > room.size else "max_block_work"
            raise LedgerError(Code.MODEL_TOO_LARGE, f"{model.id} exceeds this ledger's {limit}")
        items.append((model.id, cost, operation))
    return [*room.pack(items)]


def _texts(documents: Sequence[Document]) -> tuple[dict[str, bytes], list[str]]:
    """Returns what `read_documents` does. A document that is no file is named by its number."""
    paths = []
    texts = {}
    for number, document in enumerate(documents, start=1):
        if isinstance(document, str | os.PathLike):
            paths.append(Path(document))
            continue
        try:
            texts[f"document {number}"] = json.dumps(document).encode()
        except (TypeError, ValueError, RecursionError) as error:
            raise LedgerError(Code.BAD_REQUEST, f"document {number} is not JSON: {error}") from None
    files, skipped = read_documents(paths)
    return files | texts, skipped


def read_documents(paths: Sequence[Path]) -> tuple[dict[str, bytes], list[str]]:
    """Returns the content of DTDL files by name, and warnings of what a folder has besides.

    Raises:
        LedgerError: BAD_REQUEST if a file cannot be read, or a folder has no DTDL.
    """
    texts, others = read_model_files(paths, parser.DOCUMENT_BYTES_MAX, parser.looks_like_dtdl)
    warnings = []
    if others:
        count = plural(len(others), "JSON file that is", "JSON files that are")
        warnings.append(f"Skipped {count} not DTDL: {_first_of([*map(printable, others)], '. ')}.")
    read = set(map(os.path.realpath, texts))
    hidden = {
        os.path.realpath(path): str(path)
        for path in hidden_model_files(paths, parser.looks_like_dtdl)
    }
    if unread := [printable(name) for key, name in hidden.items() if key not in read]:
        warnings.append(
            f"Skipped DTDL that is hidden or in a tool's folder: {_first_of(unread, '. ')}."
            " To include it, give its path too."
        )
    return texts, warnings


def _require_same(models: Iterable[Model], registered: Mapping[str, ModelRecord]) -> None:
    """Raises MODEL_EXISTS, with the first difference, if an id is registered with other content."""
    clashes = [
        f"{model.id}, by {printable(record.origin.authors[0])} in block {record.origin.height};"
        f" yours {difference(record.model, model)}"
        for model in models
        if (record := registered.get(model.id)) and record.model != model
    ]
    if clashes:
        raise LedgerError(Code.MODEL_EXISTS, _first_of(clashes, ". "))


def _first_of(texts: Sequence[str], separator: str) -> str:
    more = [f"And {len(texts) - _NAMED_MAX} more"] if len(texts) > _NAMED_MAX else []
    return separator.join([*texts[:_NAMED_MAX], *more])
