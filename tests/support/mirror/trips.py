"""A box that travels from its owner `utility` with `polar` and `swift`, and its evidence."""

from dataclasses import replace
from pathlib import Path

from tests.support.execution.chain import START_US, UTILITY, signer
from tests.support.execution.protocol_2 import approving, asked, correcting
from tests.support.execution.ruling import adopted, definition
from tests.support.execution.transactions import proposal_of, proposing, vote
from tests.support.mirror.evidence import Archive
from tests.support.proofs.files import ProofFile
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.cases.request import Case

CLAUSE = "telemetry.temperature > 8 for 30m"
DAY = START_US - START_US % DAY_US - 20 * DAY_US
"""The day of the trips. The chain begins later, as if every logger were read on arrival."""


def at(clock: str, days: int = 0) -> int:
    hours, minutes = map(int, clock.split(":"))
    return DAY + days * DAY_US + hours * HOUR_US + minutes * MINUTE_US


def admin(member: str):
    return signer(f"{member}/admin")


class Trips(Archive):
    """Each box has a rule of its own. Close it."""

    def __init__(self, url: str | Path, protocol: int = 3) -> None:
        super().__init__(url, ["maker", "polar", "swift", "utility"])
        self.append(proposing(self, ChangeProtocol(protocol, self.newest.header.height + 4)))
        for member in ("maker", "polar"):
            self.run(vote(1, proposal_of(self, 1).plan, approve=True), by=[admin(member)])
        self.samples: dict[str, list[tuple[int, object]]] = {}
        self._holders: dict[str, str] = {}

    def box(self, box: str, clause: str = CLAUSE, **values) -> str:
        self.run(op.create_twin(box, set=values))
        self.adopt(box, clause)
        self.samples[box], self._holders[box] = [], "utility"
        return box

    def adopt(self, box: str, clause: str, version: int = 1) -> None:
        text = f"edition 2 when {clause} then raise excursion"
        self.run(*adopted(definition(text, box.lower(), f'twin "{box}"'), version=version))

    def record(self, box: str, samples, by=UTILITY) -> None:
        self.samples[box] += samples
        timed = [(Timestamp(time_us), value) for time_us, value in samples]
        self.run(op.record(box, {"temperature": timed}), by=[by])

    def log(self, box: str, *warm: tuple[str, str], silent=("00:00", "00:00")) -> None:
        """Records a reading every five minutes from 05:00 to 18:00. Each spell peaks at 14.2."""
        samples = []
        for time_us in range(at("05:00"), at("18:00"), 5 * MINUTE_US):
            starts_us = [at(start) for start, end in warm if at(start) <= time_us < at(end)]
            value = 5.0 + time_us // MINUTE_US % 7 / 10
            if starts_us:
                value = {0: 9.5, 1: 11.8, 5: 14.2}.get(
                    (time_us - starts_us[0]) // 300_000_000, 13.0
                )
            if not at(silent[0]) <= time_us < at(silent[1]):
                samples.append((time_us, value))
        self.record(box, samples)

    def hand_over(self, box: str, receiver: str, time_us: int, *, signers=None, **options) -> None:
        giver, self._holders[box] = self._holders[box], receiver
        operation = op.hand_over(box, giver, receiver, at=Timestamp(time_us), **options)
        self.run(operation, by=[*map(admin, signers or (giver, receiver))])

    def carried(self, box: str, clause: str = CLAUSE, **values) -> str:
        """Makes a box that polar has from 08:00, and swift from 10:00."""
        self.box(box, clause, **values)
        self.hand_over(box, "polar", at("08:00"))
        self.hand_over(box, "swift", at("10:00"), note="dock 4")
        return box

    def sell(self, box: str, seller: str, buyer: str, time_us: int | None = None) -> None:
        sale = op.transfer_twin(box, buyer)
        if time_us is not None:
            sale.transfer_twin.observed_at_us = time_us
        approval = asked(self, sale, parties=[f"member:{buyer}"], by=admin(seller))
        assert approving(self, approval, admin(buyer)).committed

    def correct(self, box: str, new_values: dict[int, object], by: str = "utility") -> None:
        """Corrects the readings at some times. None withdraws one."""
        for hour in sorted({each // HOUR_US for each in new_values}):
            own = [it for it in self.samples[box] if it[0] // HOUR_US == hour]
            changes = [
                SampleChange(us, old, new_values[us], new_values[us] is None)
                for us, old in own
                if us in new_values
            ]
            self.run(*correcting(box, "temperature", own, *changes), by=[admin(by)])
        changed = ((us, new_values.get(us, old)) for us, old in self.samples[box])
        self.samples[box] = [it for it in changed if it[1] is not None or it[0] not in new_values]

    def evidence(self, box: str, *period: int | None, **options) -> Case:
        return self.case(box, *period, alarm="excursion", **options)

    def file(self, case: Case) -> ProofFile:
        return ProofFile(case.twin_id, case.proof.raw, self.genesis.chain_id)


def disputes(trips: Trips) -> dict[str, Case]:
    """Returns the evidence of the cases in which a reader must name the right company."""
    earlier = {*trips.samples}
    trips.log(trips.carried("goes-on"), ("09:40", "10:30"))
    trips.log(trips.carried("second-leg"), ("10:05", "11:00"))
    trips.log(trips.carried("before-pickup"), ("07:10", "07:55"))
    trips.log(trips.carried("corrected-away"), ("09:40", "10:30"))
    warm_us = range(at("09:40"), at("10:30"), 5 * MINUTE_US)
    trips.correct("corrected-away", dict.fromkeys(warm_us, 6.0))
    trips.log(trips.carried("twice"), ("08:30", "09:10"), ("13:00", "14:00"))
    trips.log(trips.carried("gap"), ("09:50", "11:10"), silent=("09:55", "11:00"))
    trips.log(trips.carried("unseen-start"), ("10:30", "11:30"), silent=("09:05", "10:30"))
    trips.hand_over(trips.box("taken-over"), "polar", at("08:00"))
    trips.run(op.report_custody("taken-over", "polar", "no answer since Monday", lost=False))
    trips.hand_over("taken-over", "swift", at("10:00"), signers=("utility", "swift"))
    trips.log("taken-over", ("09:40", "10:30"))
    return {box: trips.evidence(box) for box in [*trips.samples] if box not in earlier}


def altered(trips, case, **fields):
    """Returns the file of a case with other fields in its claim."""
    bundle = Bundle.decode(case.proof.raw)
    raw = replace(bundle, claim=replace(bundle.claim, **fields)).encode()
    return replace(trips.file(case), raw=raw)
