"""An outbox that keeps in memory what the connector gives it."""

from twinledger.connectors import Problem, Problems, Reading, Unusable


class OutboxInMemory:
    has_private_series = False

    def __init__(self) -> None:
        self.reports: list[Problem] = []
        self.readings: list[Reading] = []
        self.unusable: list[Unusable] = []
        self.problems = Problems(self.reports.append)
        self.marks: dict[str, object] = {}

    def mark(self, key: str) -> object:
        return self.marks.get(key)

    async def put(self, readings, marks) -> None:
        for each in readings:
            (self.unusable if isinstance(each, Unusable) else self.readings).append(each)
        self.marks |= marks
