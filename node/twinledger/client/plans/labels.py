"""Finds new twins whose model is the short name of a registered one, and so a free label."""

import asyncio
import math
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.reading.best_effort import best_effort, some
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.twin_lists import model_parents
from twinledger.inputs.findings import Finding
from twinledger.ledger.deferred import deferred
from twinledger.twins.models.records import CHECKED_PREFIX

if TYPE_CHECKING:
    from twinledger.rule_text import coverage
else:
    coverage = deferred("twinledger.rule_text.coverage")

_LIST_SECONDS: Final = 60.0
"""For so long, new twins are compared with the models that were listed last."""


class Labels:
    """The short names of the registered models, as one connection last read them."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._models: dict[str, list[str]] = {}
        self._expires_at = -math.inf
        self._lock = asyncio.Lock()

    async def warnings(
        self, operations: Sequence[Operation], seconds: float | None
    ) -> list[Finding]:
        """Returns a warning for each such label in a transaction."""
        if any(each.HasField("register_model") for each in operations):
            self._expires_at = -math.inf
        if not (labels := labels_of(operations)):
            return []
        async with self._lock:
            if time.monotonic() > self._expires_at:
                await self._list(seconds)
        return [
            label_warning(label, meant)
            for label in labels
            if (meant := coverage.mistaken_for(label, self._models.get(_last_name(label), ())))
        ]

    async def _list(self, seconds: float | None) -> None:
        self._expires_at = time.monotonic() + _LIST_SECONDS  # a failure must not delay every write
        async with best_effort(self._session, seconds):
            model_ids, self._models = await model_parents(PlainReads(self._session)), {}
            for each in model_ids:
                self._models.setdefault(_last_name(each), []).append(each)


def _last_name(name: str) -> str:
    return name.partition(";")[0].rpartition(":")[2].casefold()


def labels_of(operations: Sequence[Operation]) -> list[str]:
    """Returns the free labels of the twins that operations create."""
    models = {each.create_twin.model for each in operations if each.HasField("create_twin")}
    return sorted(each for each in models if each and not each.startswith(CHECKED_PREFIX))


def label_warning(label: str, model_ids: Sequence[str]) -> Finding:
    """Returns the warning for a label that is the short name of these models."""
    text = (
        f"The model {label} is a free label, so nothing about such a twin will be checked, and no"
        f" rule of the registered model applies. To use that, name its id: {some(model_ids)}"
    )
    return Finding("MODEL_IS_LABEL", text, model=label)
