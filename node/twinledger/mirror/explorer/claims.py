"""The things on pages that can be verified: each with the page's words, and how to prove it.

`reading/proving` checks a proof from genesis, and that it says what the mirror's tables say.
"""

import math
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Concatenate, NamedTuple, ParamSpec

from twinledger.client.proofs import Proof
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.explorer import units, words
from twinledger.mirror.explorer.visit import Visit
from twinledger.mirror.reading import proving, samples
from twinledger.mirror.reading.answers import Link, RankedTwin, Value, is_series
from twinledger.mirror.reading.mirror import Mirror

Arguments = ParamSpec("Arguments")


class Checked(NamedTuple):
    """A proof that passed every check, and the sentence that links it to the page's figure."""

    proof: Proof
    remark: str = ""


class Claim(NamedTuple):
    """Something on a page that can be proven.

    Attributes:
        subject: The page's words for it, such as `tank-1 level 6.68 m`.
        file_stem: The beginning of the name of its file.
        check: Fetches and checks the proof, or raises LedgerError.
        stressed: The part of the subject to print in bold; by default all of it.
    """

    subject: str
    file_stem: str
    check: Callable[[], Awaitable[Checked]]
    stressed: str = ""


def _by(
    visit: Visit,
    prove: Callable[Concatenate[Mirror, str, Arguments], Awaitable[Proof]],
    *args: Arguments.args,
    **kwargs: Arguments.kwargs,
) -> Callable[[], Awaitable[Checked]]:
    async def check() -> Checked:
        return Checked(await prove(visit.mirror, visit.identity, *args, **kwargs))

    return check


def of_value(visit: Visit, twin_id: str, value: Value) -> Claim:
    """Returns the claim that a property or sample had a value, by its author."""
    name, amount = words.key(value.key), words.exact(value.value, value.unit)
    verb = "set" if value.key.startswith("desired/") else "reported"
    stressed = f"{twin_id}'s {name} as {amount}"
    authors = words.authors(value.origin.authors)
    subject = f"{authors} {verb} {stressed} for {words.moment(value.time_us)}."
    time_us = value.time_us if is_series(value.key) else None
    check = _by(visit, proving.prove_value, twin_id, value.key, value.version, time_us=time_us)
    if value.version is None:  # the mirror lacks that block, and later the value may differ
        check = partial(_check_unversioned, visit, twin_id, value)
    return Claim(subject, f"{twin_id}-{name}", check, stressed)


async def _check_unversioned(visit: Visit, twin_id: str, value: Value) -> Checked:
    proof = await proving.prove_value(visit.mirror, visit.identity, twin_id, value.key)
    leaf = proof.proven.claim.facts.get("leaf")
    if not leaf or leaf["origin"]["transaction_id"] != value.origin.transaction_id.hex():
        raise LedgerError(Code.PRUNED, "the value has changed, and the mirror lacks its block")
    return Checked(proof)


def of_link(visit: Visit, link: Link) -> Claim:
    """Returns the claim that a relationship exists."""
    subject = f"{link.source_id} {words.relationship(link.name)} {link.target_id}."
    check = _by(visit, proving.prove_value, link.source_id, link.key, link.version)
    return Claim(subject, f"{link.source_id}-{link.name}", check)


def of_update(visit: Visit, twin_id: str, version: int, subject: str) -> Claim:
    """Returns the claim that an update happened."""
    check = _by(visit, proving.prove_update, twin_id, version)
    return Claim(subject, f"{twin_id}-update-{version}", check)


def of_twin(visit: Visit, twin_id: str) -> Claim:
    """Returns the claim of all that the visitor may read of a twin now."""
    return Claim(f"{twin_id} as it is now.", twin_id, _by(visit, proving.prove_twin, twin_id))


def of_block(visit: Visit, height: int) -> Claim:
    """Returns the claim that a block is part of the ledger."""
    return Claim(f"Block {height:,}.", f"block-{height}", _by(visit, proving.prove_block, height))


def of_transaction(visit: Visit, transaction_id: bytes) -> Claim:
    """Returns the claim that a transaction had its outcome."""
    short, check = transaction_id.hex()[:8], _by(visit, proving.prove_transaction, transaction_id)
    return Claim(f"Transaction {short}….", f"transaction-{short}", check)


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
    return twin.mean * covered_us(twin, period_us) / words.SECOND_US / adding.seconds, adding.unit


def of_totals(visit: Visit, twin: RankedTwin, from_us: int, to_us: int) -> Claim:
    """Returns the claim of the count, least, greatest and sum of a series in whole hours."""
    name = words.key(twin.key)
    fetch = _by(visit, proving.prove_totals, twin.id, twin.key.partition("/")[2], from_us, to_us)

    async def check() -> Checked:
        proof = (await fetch()).proof
        return Checked(proof, _compare_totals(proof, twin, to_us - from_us))

    subject = f"The {name} of {twin.id}, {words.period(from_us, to_us)}."
    return Claim(subject, f"{twin.id}-{name}-totals", check)


def _compare_totals(proof: Proof, twin: RankedTwin, period_us: int) -> str:
    """Returns how the page's figures follow from proven totals, or raises PROOF_DIFFERS."""
    totals = proof.proven.claim.facts["totals"]
    if totals["numbers"] > twin.count:
        return (
            f"The page counted only {twin.count:,} of them, so its figures are NOT the proven ones."
            " Load it again: readings may have arrived since."
        )
    scale = max(abs(twin.min), abs(twin.max))
    figures = zip(
        (twin.min, twin.max, twin.mean), map(totals.get, ("min", "max", "mean")), strict=True
    )
    if totals["numbers"] < twin.count or not all(
        math.isclose(ours, proven, abs_tol=scale * 1e-9) for ours, proven in figures
    ):
        raise LedgerError(Code.PROOF_DIFFERS, f"the totals of {twin.id}")
    mean = f"That is the page's mean of {words.value(twin.mean, twin.unit)}."
    if (total := amount(twin, period_us)) is None:
        return mean
    hours = words.number(covered_us(twin, period_us) / words.HOUR_US)
    return (
        f"{mean} Over the {hours} hours that the readings cover it makes {words.value(*total)}:"
        " the explorer's own arithmetic, which assumes evenly spaced readings."
    )


def of_reporter(visit: Visit, twin: RankedTwin) -> Claim:
    """Returns the claim of who reported the last of a twin's readings in a period."""
    name = words.key(twin.key)

    async def check() -> Checked:
        time_us = twin.span.latest_us if twin.span else None
        page = await visit.ask(samples.page, twin.id, twin.key, from_us=time_us, limit=1)
        if time_us is None or not page.items:
            raise LedgerError(Code.PRUNED, "the mirror has only the totals of these readings")
        (last,) = page.items
        exact_us = last.time_us if is_series(twin.key) else None
        fetch = _by(visit, proving.prove_value, twin.id, twin.key, last.version, time_us=exact_us)
        remark = (
            f"So {words.authors(last.authors)} signed the period's last reading:"
            f" {words.exact(last.value, twin.unit)} for {words.moment(last.time_us)}."
            " Each other reading has its own Verify in the twin's history."
        )
        return Checked((await fetch()).proof, remark)

    return Claim(f"Who reported the {name} of {twin.id}.", f"{twin.id}-{name}-reporter", check)
