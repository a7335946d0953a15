"""Puts the id of a registered model in the place of its short name, before anything is signed.

A company may still use the same text as a free label, for twins, rules, fleet rights or private
series. Those would not cover a twin of the model, nor the other way round, so the name is refused.
"""

import asyncio
import math
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import all_rules
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.twin_lists import model_parents
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.twins.models.naming import (
    LABEL_PREFIX,
    ModelNames,
    is_free_label,
    may_be_short_name,
)
from twinledger.core.twins.private.defaults import decode_private_models, private_models_key
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

_FOR_ALL_VERSIONS: Final = ("put_fleet_rule", "delete_fleet_rule", "set_private_model")
_NAMING: Final = ("create_twin", "migrate_twin", *_FOR_ALL_VERSIONS)
_REMEMBER_SECONDS: Final = 60.0
"""How long a stream of writes goes by the models and labels that were read last."""


class ModelResolver:
    """Resolves the names of models for one connection."""

    def __init__(self, session: Session, reads: Reads) -> None:
        self._session = session
        self._reads = reads
        self._member = session.identity.member if session.identity else ""
        self._registered = ModelNames(())
        self._is_used: dict[tuple[str, str], bool] = {}
        """Whether a member uses a label, by member and label."""
        self._expires_at = -math.inf
        self._lock = asyncio.Lock()

    async def of_new_twin(self, name: str) -> str:
        """Returns the id or free label that a new twin gets by a name, or raises AmbiguousModel."""
        return (await self.names([name])).resolve(name)

    async def registered(self, name: str) -> str:
        """Resolves the name of a registered model. A label of that name causes no doubt."""
        return (await self.names([name], member="")).resolve(name)

    async def names(
        self,
        typed: Collection[str],
        *,
        member: str | None = None,
        new_ids: Collection[str] = (),
        is_thorough: bool = True,
    ) -> ModelNames:
        """Returns what resolves the given names. It reads nothing unless one may be a short name.

        Args:
            typed: The names.
            member: The member whose labels count; by default this client's, and if empty none.
            new_ids: Models that are about to be registered.
            is_thorough: Whether to read everything anew.
        """
        if not any(map(may_be_short_name, typed)):
            return ModelNames(())
        member = self._member if member is None else member
        async with self._lock:
            if is_thorough or time.monotonic() > self._expires_at:
                # No list is proven to be complete, so proofs would add nothing.
                self._registered = ModelNames(await model_parents(PlainReads(self._session)))
                self._is_used.clear()
                self._expires_at = time.monotonic() + _REMEMBER_SECONDS
            names = self._registered
            if new_ids:
                names = ModelNames({*names.model_ids, *new_ids})
            short_names = [*filter(names.candidates, set(typed))] if member else []
            for name in short_names:
                if (member, name) not in self._is_used:
                    self._is_used[member, name] = await _uses_label(self._reads, member, name)
            return names.with_labels(
                {short_name for short_name in short_names if self._is_used[member, short_name]}
            )

    async def resolved(
        self, operations: Sequence[Operation], member: str, *, is_thorough: bool = False
    ) -> tuple[Operation, ...]:
        """Returns a member's operations with the ids and labels that the ledger is to store.

        Raises:
            AmbiguousModel: for a short name that may mean several things.
        """
        new_ids = [
            operation.register_model.model.id
            for operation in operations
            if operation.HasField("register_model")
        ]
        result = [*operations]
        for index, kind, name in _named_models(operations):
            owner = "" if kind == "migrate_twin" else member  # no migration leads to a label
            names = await self.names([name], member=owner, new_ids=new_ids, is_thorough=is_thorough)
            is_thorough = is_thorough and not may_be_short_name(name)  # once is enough
            model = names.resolve(name, any_version=kind in _FOR_ALL_VERSIONS)
            if model != name:
                result[index] = Operation()
                result[index].CopyFrom(operations[index])
                getattr(result[index], kind).model = model
            if name.startswith(LABEL_PREFIX):  # this may be its first use, or its last
                self._is_used.pop((member, model), None)
        if new_ids:
            self._expires_at = -math.inf
        return tuple(result)

    async def check_signed(self, operations: Sequence[Operation], member: str) -> None:
        """Raises as `ModelNames.check_stored` does, for a member's signed transaction."""
        labels = labels_of(operations)
        names = await self.names(labels, member=member, is_thorough=False)
        for label in labels:
            names.check_stored(label)


async def _uses_label(reads: Reads, member: str, label: str) -> bool:
    """Returns whether a member has an active twin, a rule, a right or private series by a label."""
    request = ListTwinsRequest(model=label, owner=member, only_active=True, page_size=1)
    async with aclosing(reads.summaries(request, as_hints=True)) as twins:
        if await anext(twins, None):
            return True
    for rule in await all_rules(reads, None):
        if rule.definition.model == label and member in rule.accepted_by and not rule.disabled:
            return True
    protocol = (await reads.consortium(None, allow_uncertified=True)).protocol_in_force
    if Feature.FLEET_RIGHTS.is_in(protocol):
        rights = await reads.fleet_rules(member, None)
        if any(right.model == label for right in rights):
            return True
    if Feature.PRIVATE_SERIES.is_in(protocol):
        with suppress_codes(Code.ACCESS_DENIED):  # only a proof of absence can be denied
            raw = await reads.state_record(private_models_key(member))
            return raw is not None and label in decode_private_models(raw)
    return False


def labels_of(operations: Sequence[Operation]) -> list[str]:
    """Returns the free labels that operations name as they stand."""
    return sorted({name for _, _, name in _named_models(operations)})


def _named_models(operations: Sequence[Operation]) -> Iterator[tuple[int, str, str]]:
    """Yields the index and kind of each operation that names a model by no id, and that name."""
    for index, operation in enumerate(operations):
        kind = operation.WhichOneof("kind") or ""
        if kind in _NAMING and is_free_label(name := getattr(operation, kind).model):
            yield index, kind, name
