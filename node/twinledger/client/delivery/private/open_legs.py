"""Holds back the samples that the reader `custodian` would give to the wrong former owner.

The leg before a twin's first hand-over has no beginning, though its giver may have bought the twin.
A binding alone gives nothing away, so the samples are checked, however it was made.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, TypeAlias

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.delivery.loads import Run
from twinledger.client.delivery.private.sorting import Refusal, select_samples
from twinledger.client.sending.trusted import trusted_answers
from twinledger.client.sending.write_terms import Binding, KnownTerms
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.v1 import write_terms_pb2 as pb

_ASKED_MAX: Final = 1_000
_REMEMBERED_MAX: Final = 100_000

_Leg: TypeAlias = tuple[str, str, int]
"""A twin, a series and the number of a binding."""


class LegScreen:
    """The questions of one writer. Most series have no first leg, and need none."""

    def __init__(self, session: Session, timeout_seconds: float | None) -> None:
        self._session, self._seconds = session, timeout_seconds
        self._clear_us: dict[_Leg, int] = {}
        """The times from which legs take all samples. No later block changes that."""

    async def split(self, known: KnownTerms, runs: list[Run]) -> tuple[list[Run], list[Refusal]]:
        """Returns the samples that may be sent, and the others."""
        if not (earliest_us := self._unchecked(known, runs)):
            return runs, []
        asked = [
            pb.AskedLeg(twin_id=twin_id, series=series, binding=number, earliest_us=time_us)
            for (twin_id, series, number), time_us in earliest_us.items()
        ]
        answers = dict(
            zip(earliest_us, await _ask(self._session, asked, self._seconds), strict=True)
        )
        kept = []
        refused = list[Refusal]()
        member = self._session.identity.member if self._session.identity else ""
        for run in runs:
            legs = known.twins[run.twin_id].series[run.series].first_legs
            barred = [*_barred(run, legs, answers, member)]
            refused += [Refusal(select_samples(run, indexes), error) for indexes, error in barred]
            if not barred:
                kept.append(run)
            elif left := {*range(len(run.samples))}.difference(*(indexes for indexes, _ in barred)):
                kept.append(select_samples(run, sorted(left)))
        if len(self._clear_us) > _REMEMBERED_MAX:
            self._clear_us = {}
        self._clear_us |= {
            key: max(earliest_us[key], answer.before_us) for key, answer in answers.items()
        }
        return kept, refused

    def _unchecked(self, known: KnownTerms, runs: list[Run]) -> dict[_Leg, int]:
        """Returns the earliest sample of each leg that needs a question."""
        earliest_us = dict[_Leg, int]()
        for run in runs:
            for leg in known.twins[run.twin_id].series[run.series].first_legs:
                key = run.twin_id, run.series, leg.number
                end_us = earliest_us.get(key, self._clear_us.get(key, leg.to_us))
                if min(run.samples.times_us) < end_us and (
                    times_us := [
                        time_us
                        for time_us in run.samples.times_us
                        if leg.from_us <= time_us < end_us
                    ]
                ):
                    earliest_us[key] = min(times_us)
        return earliest_us


def _barred(
    run: Run, legs: Sequence[Binding], answers: dict[_Leg, pb.OpenLeg], member: str
) -> Iterator[tuple[list[int], LedgerError]]:
    for leg in legs:
        if answer := answers.get((run.twin_id, run.series, leg.number)):
            span = range(leg.from_us, min(leg.to_us, answer.before_us))
            if indexes := [
                at for at, time_us in enumerate(run.samples.times_us) if time_us in span
            ]:
                yield indexes, _error(run, leg, span.stop, member, is_certain=answer.is_certain)


async def _ask(
    session: Session, asked: Sequence[pb.AskedLeg], timeout_seconds: float | None
) -> list[pb.OpenLeg]:
    """Returns the strictest answer of the trusted nodes for each. They keep different receipts."""
    legs = list[pb.OpenLeg]()
    while page := asked[len(legs) : len(legs) + _ASKED_MAX]:
        call = partial(_answer_of, pb.FindOpenLegsRequest(legs=page))
        answers = await trusted_answers(session, call, lambda _: b"", timeout_seconds)
        legs += (max(alike, key=lambda leg: leg.before_us) for alike in zip(*answers, strict=False))
    return legs


async def _answer_of(
    request: pb.FindOpenLegsRequest, node: RemoteNode, seconds: float
) -> Sequence[pb.OpenLeg]:
    answer: pb.FindOpenLegsResponse = await node.segments.FindOpenLegs(request, timeout=seconds)
    if not 0 < len(answer.legs) <= len(request.legs):
        raise LedgerError(Code.ANSWER_UNPROVEN, "the legs do not match the question")
    return answer.legs


def _error(run: Run, leg: Binding, before_us: int, member: str, *, is_certain: bool) -> LedgerError:
    readers = " ".join(leg.custodians)
    before = Timestamp(before_us).isoformat()
    reason = (
        "another member owned the twin then"
        if is_certain
        else "the node cannot tell who owned the twin then"
    )
    detail = (
        f"{readers} would get the samples of {run.twin_id}'s {run.series} from before {before}"
        f" as its custodian, but {reason}"
    )
    command = Step.UNSHARE_CONTENT.inline(
        twin=run.twin_id,
        content_name=run.series,
        subject=[*leg.custodians],
        profile="PROFILE" if member == leg.owner else "THEIR_PROFILE",
    )
    step = (
        f"Leave them out. Or have {leg.owner} run {command}, which takes all its legs from"
        f" {readers}, and send them again."
    )
    return LedgerError(Code.BAD_READERS, detail, next_step=step)
