"""A ledger with two days of old samples, whose mirror moves them to a lake in a folder."""

from pathlib import Path
from random import Random

from tests.support.execution.chain import START_US, UTILITY, signer
from tests.support.execution.protocol_2 import admitted
from tests.support.mirror.correcting import Correcting
from tests.support.mirror.iceberg import Exported
from tests.support.twins.build import model, telemetry
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.iceberg import moves

MIDNIGHT_US = START_US // DAY_US * DAY_US - 3 * DAY_US
FROM_US, TO_US = MIDNIGHT_US - 3 * HOUR_US, MIDNIGHT_US + 2 * HOUR_US
SERIES = (("a", "heat"), ("b", "heat"), ("a", "on"), ("b", "mode"), ("tank", "level"))
ROWS = "SELECT * FROM sample_rows ORDER BY 1, 2, 3, 4"


def move_days(mirrored, before_us: int) -> None:
    for day in moves.due_days(mirrored.database, before_us):
        assert all(map(mirrored.writer.move_samples, moves.moves_of(mirrored.database, day)))


class Aged(Correcting):
    def __init__(self, url: str | Path, folder: Path) -> None:
        super().__init__(url)
        self.url, self.store = str(url), folder / "store"
        self.lake = Exported(self, folder / "mirror", self.store)
        self.run(*(op.create_twin(each, model="Pump") for each in "ab"))

    def move(self, before_us: int = START_US) -> None:
        self.lake.catch_up(HOUR_US)
        move_days(self, before_us)

    @property
    def moved(self) -> int:
        return sum(count for (count,) in self.rows("SELECT samples FROM moved_stretches"))

    def play(self, random: Random, steps: int = 14) -> None:
        """Records `SERIES` with late samples, corrections and a new unit, and moves in between."""
        old, new = (model(f"dtmi:utility:Tank;{n}", telemetry("level", "double")) for n in (1, 2))
        old.contents[0].telemetry.unit, new.contents[0].telemetry.unit = "metre", "centimetre"
        self.run(*map(op.register_model, (old, new)), op.create_twin("tank", model=old.id))
        admitted(self.chain, "utility/other", Role.OPERATOR)
        minutes = range(FROM_US, TO_US, MINUTE_US)
        size = len(minutes) // steps
        for step in range(steps):
            self._record(random, SERIES, minutes[step * size :][:size])
            if step % 4 == 3:
                self.move()
            if step == steps // 2:
                self.run(op.Operation(migrate_twin={"twin_id": "tank", "model": new.id}))
            if step and random.random() < 0.5:
                late = minutes[random.randrange(step * size) :][: random.choice([2, 9])]
                self._record(random, [random.choice(SERIES)], late)
            if random.random() < 0.4:
                twin_id = random.choice("ab")
                time_us, value = random.choice(self.samples[twin_id, "heat"])
                change = {"withdrawn": True} if random.random() < 0.5 else {"new": value + 1.5}
                self.correct(twin_id, "heat", SampleChange(time_us, value, **change))

    def _record(self, random: Random, names, times_us) -> None:
        def value(series: str, time_us: int) -> object:
            if series == "on":
                return random.random() < 0.5
            if series == "mode":
                kinds = ["idle", "a\0b"], [3, -0.0, 2**60 + 1], [True], [None]
                return random.choice(kinds[time_us // (25 * MINUTE_US) % len(kinds)])
            return time_us // MINUTE_US % 97 + random.random()

        operations = []
        for twin_id, series in names:
            chosen = sorted(random.sample(times_us, len(times_us) * 3 // 4))
            samples = [(each, value(series, each)) for each in chosen]
            self.samples[twin_id, series] += samples
            operations.append(op.record(twin_id, {series: samples}))
        self.run(*operations, by=[signer("utility/other") if random.random() < 0.15 else UTILITY])
