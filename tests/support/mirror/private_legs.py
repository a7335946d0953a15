"""A mirror with a private series whose readers follow custody."""

from tests.support.execution.legs import FOLLOWING, handing
from tests.support.execution.protocol_3 import slots
from tests.support.mirror.episodes import Watched, at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.alarms.access import sees_private
from twinledger.mirror.episodes.stores import private_store, read_head

PEAK = 77.125
BRIEF = "when telemetry.heat > 8 for 2m then raise warm(telemetry.heat)"


class Carried(Watched):
    """The mirror of `who`. The maker carries the utility's box."""

    def __init__(self, folder, who, keep_days=0):
        super().__init__(folder / "mirror.sqlite", folder / "own", is_private=True, who=who)
        self.run(op.bind_series("box", ["heat"], FOLLOWING, keep_days=keep_days))
        self.adopt()

    def hand(self, receiver, minutes):
        operation, by = handing(self.chain, receiver, at(minutes), "box")
        self.run(operation, by=by)
        self.settle()

    def log(self, samples):
        """Sends each sample to the binding that takes its time."""
        for minutes, value in samples:
            every = slots(self.chain, "box", "heat").items()
            (slot,) = (key for key, it in every if it.from_us <= at(minutes) < it.to_us)
            self.files.record({slot: [(at(minutes), value)]})
        self.settle()

    def seen(self, reader):
        """The start in minutes and the peak of each open alarm that a reader gets."""
        alarms = self.alarms()
        with self.view(reader.identity) as view, private_store(view) as store:
            shown = [each for each in alarms if sees_private(view, each, read_head(store))]
        return [
            (((it.start_us or it.recorded_start_us) - at(0)) // MINUTE_US, it.peak) for it in shown
        ]


def now(it):
    return (it.chain.now_us - at(0)) // MINUTE_US


def log_soon(it, peak=PEAK):
    """Records a brief alarm within the next ten minutes."""
    start = now(it)
    it.log([(start + 2, 4.0), (start + 3, 4.0), (start + 4, peak), (start + 7, 5.0)])


def replace_rule(it, series):
    it.append(time_us=at(now(it) + 30))
    it.settle()
    it.slot("load")
    it.adopt(BRIEF.replace("8", "99").replace("heat", series), 3)
    it.settle()
