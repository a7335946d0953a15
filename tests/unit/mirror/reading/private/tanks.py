"""Tanks on a mirrored chain with a real lake, and questions as any identity."""

from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.support.execution.chain import START_US
from tests.support.mirror.correcting import Correcting
from tests.support.mirror.lake import Files, KeptLake
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.private.bindings import find_private_series, find_private_twin
from twinledger.mirror.reading.filtering.filters import parse
from twinledger.mirror.reading.view import LakeAccess, View

T0 = START_US // DAY_US * DAY_US - 4 * DAY_US
OWN, BOTH = ["member:utility"], ["member:maker", "member:utility"]


def where(text: str):
    return parse(tuple(each.split("=")) for each in text.split("&") if each)


class Site(Correcting):
    """The mirror is the utility's."""

    is_installed = True

    def __init__(self, url: str | Path, folder: Path) -> None:
        super().__init__(url)
        self.upgrade(3)
        self.files = Files(self)
        self.kept = KeptLake(self.files, folder)

    def slot(self, twin_id: str, series: str = "level") -> int:
        record = find_private_series(self.chain.state, twin_id, series)
        return max(record.slots(find_private_twin(self.chain.state, twin_id).number))

    def bind(self, twin_id: str, readers=OWN, series: str = "level", **options: Any) -> int:
        self.run(op.bind_series(twin_id, [series], readers, **options))
        return self.slot(twin_id, series)

    def ask(self, question, *args, by="utility/admin", at=None, **kwargs) -> Any:
        now_us = self.chain.now_us
        with self.database.reading(None) as connection, ExitStack() as stack:
            snapshot = self.kept.lake.snapshot(connection, now_us)
            access = LakeAccess(
                "utility", lambda _: stack.enter_context(snapshot), self.is_installed
            )
            view = View.open(connection, by, now_us, access)
            return question(view if at is None else view.at(at), *args, **kwargs)

    def close(self) -> None:
        self.kept.close()
        super().close()
