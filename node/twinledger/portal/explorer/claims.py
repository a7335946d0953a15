"""The claims on pages that can be verified: each with its sentence, and how to prove it.

`proofs/proving` checks a proof from genesis, and `proofs/response_verification` holds it against
the page.
"""

import math
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Concatenate, NamedTuple

from twinledger.client import Proof
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.proofs.wording import units
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.proofs.wording.phrases import listing, noun
from twinledger.core.twins.commands import Command
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.approvals.answers import ApprovalDetail
from twinledger.mirror.proofs import proving, response_verification
from twinledger.mirror.proofs.response_verification import VerifiedResponse
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import HistoryEntry, Link, RankedTwin, Value
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import words
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import PLAIN, Vocabulary


class CheckedProof(NamedTuple):
    """A proof that passed every check, and the sentence that links it to the page's figure.

    Attributes:
        gap: The part of the claim that the proof does not show; empty if it shows all.
    """

    proof: Proof
    remark: str = ""
    gap: str = ""

    def with_own_gaps(self) -> "CheckedProof":
        """Returns it with a `gap` if the proof itself is incomplete, whatever the page claims."""
        if self.gap or self.proof.proven.is_complete:
            return self
        return self._replace(gap="all of a private series: a part is lacking or disputed")


class Claim(NamedTuple):
    """Something on a page that can be proven.

    Attributes:
        subject: The page's words for it, such as `tank-1 level 6.68 m`.
        file_stem: The beginning of the name of its file.
        check: Fetches and checks the proof, or raises LedgerError.
        stressed: The part of the subject to print in bold; by default all of it.
        limits: The things beside it on the page that no proof of it shows.
    """

    subject: str
    file_stem: str
    check: Callable[[], Awaitable[CheckedProof]]
    stressed: str = ""
    limits: tuple[str, ...] = ()


def _by[**Arguments](
    visit: Visit,
    prove: Callable[Concatenate[Mirror, str, Arguments], Awaitable[Proof | VerifiedResponse]],
    *args: Arguments.args,
    **kwargs: Arguments.kwargs,
) -> Callable[[], Awaitable[CheckedProof]]:
    async def check() -> CheckedProof:
        result = await prove(visit.mirror, visit.identity, *args, **kwargs)
        if isinstance(result, VerifiedResponse):
            return CheckedProof(result.proof, gap=result.gap)
        return CheckedProof(result)

    return check


def _units(units_used: Iterable[str]) -> tuple[str, ...]:
    """Returns the limit of a proof beside numbers with units."""
    named = sorted({symbol for unit in units_used if (symbol := units.symbol(unit))})
    source = "which the mirror takes from the twin's model"
    return (f"The {noun(len(named), 'unit')} {listing(named)}, {source}.",) if named else ()


def of_value(visit: Visit, twin_id: str, value: Value, model: Vocabulary = PLAIN) -> Claim:
    """Returns the claim that a property or sample had a value, by its author."""
    name = words.key(value.key)
    amount = words.exact(value.value, value.unit)
    if model.enum_name(value.key, value.value):
        amount = model.exact(value.key, value.value)
    # The proof has the technical name, so it stands beside the model's.
    label = name if model.name(value.key) == name else f"{model.name(value.key)} ({name})"
    verb = "set" if value.key.startswith("desired/") else "reported"
    verb = "corrected" if value.is_corrected else verb
    stressed = f"{twin_id}'s {label} {'to' if value.is_corrected else 'as'} {amount}"
    authors = words.authors(value.origin.authors)
    subject = f"{authors} {verb} {stressed} for {words.moment(value.time_us)}."
    check = _by(visit, response_verification.for_value, twin_id, value, with_author=True)
    if value.segment_height:
        subject += " The proof's file holds the private readings of that hour."
    return Claim(subject, f"{twin_id}-{name}", check, stressed, _units([value.unit]))


def of_content(visit: Visit, detail: ContentDetail) -> Claim:
    """Returns the claim that an author committed to a version of a private value or file."""
    record = detail.record
    stressed = say("content", record.twin_id, record.path)
    when = words.moment(record.origin.effective_time_us)
    subject = f"{words.authors(record.origin.authors)} stored {stressed} for {when}."
    checked = "The content itself. The mirror has checked it against the proof's commitment."
    limits = () if detail.refusal else (checked,)
    stem = f"{record.twin_id}-update-{record.number}"
    return Claim(
        subject, stem, _by(visit, response_verification.for_content, record), stressed, limits
    )


def of_link(visit: Visit, link: Link) -> Claim:
    """Returns the claim that a relationship exists."""
    details = f" ({words.properties(link.properties)})" if link.properties else ""
    subject = f"{link.source_id} → {words.relationship(link.name)} → {link.target_id}{details}."
    return Claim(
        subject,
        f"{link.source_id}-{link.name}",
        _by(visit, response_verification.for_link, link),
    )


def of_update(visit: Visit, entry: HistoryEntry, subject: str, units_used: Iterable[str]) -> Claim:
    """Returns the claim that an update happened."""
    limits = _units(units_used)
    if entry.update.kind == "update_twin" and any(change.had_value for change in entry.changes):
        limits += ("The values before it, which have their own updates.",)
    stem = f"{entry.update.twin_id}-update-{entry.update.version}"
    return Claim(subject, stem, _by(visit, response_verification.for_update, entry), limits=limits)


def of_request(visit: Visit, command: Command) -> Claim:
    """Returns the claim that a command was sent."""
    subject = f"The request {command.name} to {command.twin_id}, without its answer."
    stem = f"{command.twin_id}-update-{command.number}"
    return Claim(subject, stem, _by(visit, response_verification.for_request, command))


def of_twin(visit: Visit, twin_id: str, *, has_private_series: bool = False) -> Claim:
    """Returns the claim of all that the principal may read of a twin now."""
    limits = ("Private readings, which have their own Verify.",) if has_private_series else ()
    return Claim(
        f"{twin_id} as it is now.", twin_id, _by(visit, proving.prove_twin, twin_id), limits=limits
    )


def of_block(visit: Visit, height: int) -> Claim:
    """Returns the claim that a block is part of the ledger."""
    return Claim(f"Block {height:,}.", f"block-{height}", _by(visit, proving.prove_block, height))


def of_transaction(visit: Visit, transaction_id: bytes) -> Claim:
    """Returns the claim that a transaction had its outcome."""
    short = transaction_id.hex()[:8]
    check = _by(visit, proving.prove_transaction, transaction_id)
    return Claim(f"Transaction {short}….", f"transaction-{short}", check)


def of_approval(visit: Visit, approval: ApprovalDetail) -> Claim:
    """Returns the claim that an approval has its operations and answers."""
    number = approval.number

    async def check() -> CheckedProof:
        query = partial(approvals.get, number=number)
        now, proof = await proving.prove_approval(visit.mirror, visit.identity, number, query)
        return CheckedProof(
            proof, gap="" if now == approval else "the page as it is; load it again"
        )

    limits = ("Whether it is outdated, and which rules would end.",) if not approval.closed else ()
    subject = f"Approval {number}, with its changes and answers."
    return Claim(subject, f"approval-{number}", check, limits=limits)


def covered_us(twin: RankedTwin, period_us: int) -> int:
    """Returns the time that readings cover, if the last holds as long as the others on average."""
    if twin.span is None:
        return period_us
    spread_us = twin.span.latest_us - twin.span.earliest_us
    return min(period_us, spread_us + spread_us // max(1, twin.count - 1))


def amount(twin: RankedTwin, period_us: int) -> tuple[float, str] | None:
    """Returns what a rate adds up to, with its unit; None for a unit that is no rate."""
    adding = units.amount_of(twin.unit)
    if adding is None:
        return None
    return twin.mean * covered_us(twin, period_us) / SECOND_US / adding.seconds, adding.unit


def of_totals(visit: Visit, twin: RankedTwin, from_us: int, to_us: int) -> Claim:
    """Returns the claim of the count, least, greatest and sum of a series in whole hours."""
    name = words.key(twin.key)
    fetch = _by(visit, proving.prove_totals, twin.id, twin.key.partition("/")[2], from_us, to_us)

    async def check() -> CheckedProof:
        proof = (await fetch()).proof
        if lacking := proof.proven.claim.facts.get("gaps"):
            return CheckedProof(proof, lacking[0]["sentence"], "the figures of the whole period")
        if proof.proven.claim.facts["totals"]["corrections"] > twin.corrections:
            advice = "Load the page again: readings have been corrected since."
            return CheckedProof(proof, advice, "the page's figures, which lack a correction")
        if proof.proven.claim.facts["totals"]["numbers"] > twin.count:
            advice = "Load the page again: readings may have arrived since."
            return CheckedProof(
                proof, advice, f"the page's figures, which count only {twin.count:,}"
            )
        return CheckedProof(proof, _compare_totals(proof, twin, to_us - from_us))

    subject = f"The {name} of {twin.id}, {words.period(from_us, to_us)}."
    limits = (*_units([twin.unit]), "Its rank: each other twin's figure has its own Verify.")
    return Claim(subject, f"{twin.id}-{name}-totals", check, limits=limits)


def _compare_totals(proof: Proof, twin: RankedTwin, period_us: int) -> str:
    """Returns how the page's figures follow from proven totals, or raises PROOF_DIFFERS."""
    totals = proof.proven.claim.facts["totals"]
    scale = max(abs(twin.min), abs(twin.max))
    figures = zip(
        (twin.min, twin.max, twin.mean), map(totals.get, ("min", "max", "mean")), strict=True
    )
    has_fewer = totals["numbers"] < twin.count or totals["corrections"] < twin.corrections
    if has_fewer or not all(
        math.isclose(ours, proven, abs_tol=scale * 1e-9) for ours, proven in figures
    ):
        raise LedgerError(Code.PROOF_DIFFERS, f"the totals of {twin.id}")
    mean = f"That is the page's mean of {words.value(twin.mean, twin.unit)}."
    if (total := amount(twin, period_us)) is None:
        return mean
    hours = words.number(covered_us(twin, period_us) / HOUR_US)
    return (
        f"{mean} Over the {hours} hours that the readings cover it makes {words.value(*total)}:"
        " the explorer's own arithmetic, which assumes evenly spaced readings."
    )


def _last_reading(view: View, twin: RankedTwin) -> Value:
    """Returns the last of a twin's readings in a period."""
    detail = twins.get(view, twin.id, time_us=twin.span.latest_us) if twin.span else None
    last = detail.values.get(twin.key) if detail else None
    if last is None:
        raise LedgerError(Code.PRUNED, "the mirror has only the totals of these readings")
    return last


def of_reporter(visit: Visit, twin: RankedTwin) -> Claim:
    """Returns the claim of who reported the last of a twin's readings in a period."""
    name = words.key(twin.key)

    async def check() -> CheckedProof:
        last = await visit.ask(_last_reading, twin)
        checked = await of_value(visit, twin.id, last).check()
        if checked.gap:
            return checked
        if not set(last.origin.authors) <= set(twin.reporters.authors):
            return checked._replace(gap="the authors on the page; load it again")
        remark = (
            f"So {words.authors(last.origin.authors)} signed the period's last reading:"
            f" {words.exact(last.value, twin.unit)} for {words.moment(last.time_us)}."
            " Each other reading has its own Verify in the twin's history."
        )
        return checked._replace(remark=remark)

    subject = f"Who reported the period's last {name} of {twin.id}."
    return Claim(subject, f"{twin.id}-{name}-reporter", check, limits=_units([twin.unit]))
