"""The OPC UA connector's intake, between a scripted history and an outbox in memory."""

import asyncio
from types import SimpleNamespace
from unittest.mock import patch

from asyncua import ua

from twinledger.connectors import Problems, Unusable
from twinledger.plugins.opcua.backfill import History
from twinledger.plugins.opcua.intake import Intake
from twinledger.plugins.opcua.session import unavailable
from twinledger.plugins.opcua.settings import VariableMapping
from twinledger.plugins.opcua.values import change_of, datetime_of, microseconds_of
from twinledger.plugins.opcua.variables import Variable
from twinledger.system.files import platform

START_US = 1_700_000_000 * 10**6
OVERFLOW = 0x0480


def at(second: float) -> int:
    return START_US + round(second * 10**6)


def value(second: float, status: str = "Good", *, flags: int = 0, number=None) -> ua.DataValue:
    """Returns a value that is by default equal to its second."""
    code = ua.StatusCode(getattr(ua.StatusCodes, status) | flags)
    number = float(second) if number is None else number
    variant = number if isinstance(number, ua.Variant) else ua.Variant.from_python(number)
    return ua.DataValue(variant, code, datetime_of(at(second)))


class Server:
    """Stands for a session. Each variable has the same history.

    Attributes:
        refusal: Gets each request's parameters, and may raise or return a status for its nodes.
        points: The continuation points that are open.
    """

    def __init__(self, *history: ua.DataValue | int, started_us: int = 0) -> None:
        self.history = [value(it) if isinstance(it, int) else it for it in history]
        self.limits = SimpleNamespace(history_nodes=100, history_points=100)
        self.started_us, self.lead_us, self.clock_error, self.is_up = started_us, 0, None, True
        self.refusal = lambda _parameters: None
        self.points: dict[bytes, list[ua.DataValue]] = {}

    def node_id(self, name) -> ua.NodeId:
        return ua.NodeId(name.identifier, 1)

    async def ping(self) -> None:
        if not self.is_up:
            raise unavailable("it is down")

    async def read(self, nodes) -> list[ua.DataValue]:
        return [self.history[-1] for _ in nodes]

    async def results(self, request, _type, count: int) -> list[ua.HistoryReadResult]:
        await self.ping()
        if status := self.refusal(parameters := request.Parameters):
            return [ua.HistoryReadResult(ua.StatusCode(status))] * count
        return [self._page(parameters, each) for each in parameters.NodesToRead]

    def _page(self, parameters, node) -> ua.HistoryReadResult:
        details = parameters.HistoryReadDetails
        start, end = details.StartTime, details.EndTime
        values = [it for it in self.history if start <= it.SourceTimestamp < end]
        values = values[::-1] if start == ua.get_win_epoch() else values
        values = self.points.pop(node.ContinuationPoint) if node.ContinuationPoint else values
        if parameters.ReleaseContinuationPoints:
            return ua.HistoryReadResult()
        size, point = details.NumValuesPerNode, None
        if values[size:]:
            point = f"{node.NodeId} {microseconds_of(values[size].SourceTimestamp)}".encode()
            self.points[point] = values[size:]
        return ua.HistoryReadResult(ua.StatusCode(), point, ua.HistoryData(values[:size]))


class Recorder:
    """Stands for the outbox, which here recognises no repeat, and runs an intake on it."""

    def __init__(self, *names: str) -> None:
        self.names, self.readings, self.marks = names or ("flow",), [], {}
        self.unusable = []
        self.problems = Problems(lambda _: None)
        self.now_us = platform.now_us()
        self.restart()

    def restart(self) -> None:
        """Forgets all that is not on disk."""
        tables = ({"node": f"s={it}", "twin": "pump", "series": it} for it in self.names)
        self.variables = [Variable(VariableMapping(**it), self.marks.get) for it in tables]
        self.intake = Intake(self)

    async def put(self, readings, marks) -> None:
        for each in readings:
            (self.unusable if isinstance(each, Unusable) else self.readings).append(each)
        self.marks |= marks

    def receive(self, *values: ua.DataValue | int, server: Server | None = None, only=None) -> None:
        """Stores one message, which has these values for each variable, or `only` for one."""
        data = [value(it) if isinstance(it, int) else it for it in values]
        variables = [it for it in self.variables if only in (None, it.mapping.series)]
        changes = {it: [change_of(it, each, at(999)) for each in data] for it in variables}
        with patch.object(platform, "now_us", lambda: self.now_us):
            history = History(server or Server(), self.intake)
            asyncio.run(self.intake.store(changes, history.backfill))

    def watch_until(self, second: int) -> None:
        asyncio.run(self.intake.note_watched(self.variables, at(second)))

    def retry(self, server: Server) -> None:
        asyncio.run(History(server, self.intake).retry(self.variables))

    def values(self, name: str = "flow") -> list[float]:
        return [each.value for each in self.readings if each.name == name]

    def gaps(self, name: str = "flow") -> list[tuple[int, int, str]]:
        """Returns each with its seconds."""
        gaps = self.marks.get(f"opcua/gaps/sample {name} of pump", ())
        return [(*(round((it - START_US) / 10**6) for it in gap[:2]), gap[2]) for gap in gaps]
