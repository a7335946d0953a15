"""Warnings after a transaction: rules that failed, and actions that have not reached each twin."""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.session import Session
from twinledger.client.plans.consequences.cache import RuleCache, escape_untrusted
from twinledger.client.reading import twin_rules
from twinledger.client.reading.best_effort import abbreviated_list, best_effort
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.receipt import UNKNOWN_DURATION, EventKind, Firing
from twinledger.core.proofs.wording.phrases import plural

if TYPE_CHECKING:
    from twinledger.core.proofs.wording import rule_terms
else:
    rule_terms = deferred("twinledger.core.proofs.wording.rule_terms")

_RULES_AGE_SECONDS: Final = 1.0
_TWINS_READ_MAX: Final = 8
_SPELLED_OUT_MAX: Final = 5
"""A rule that fails on more twins with one code gets one warning for all of them."""
_FULL_PARTS_MIN: Final = 50
"""A transaction that reached fewer related twins is unlikely to have run out of work."""
_CONTINUED: Final = "The members' mirrors continue it. An admin or auditor can do that too"


async def without_judged(
    session: Session, cache: RuleCache, firings: Sequence[Firing]
) -> list[Firing]:
    """Leaves out each unknown duration of a rule that only raises alarms: mirrors judge those."""
    doubts = {
        firing.position: firing.rule
        for firing in firings
        if firing.detail.endswith(UNKNOWN_DURATION)
    }
    if doubts and {*doubts.values()} - {rule.id for rule in cache.rules}:
        async with best_effort(session, None):
            await cache.refresh(_RULES_AGE_SECONDS)
    return [firing for firing in firings if doubts.get(firing.position) not in cache.only_raising]


def failures(firings: Iterable[Firing], *, simulated: bool = False) -> Iterator[Finding]:
    """Yields a warning for each rule that failed, with like failures taken together."""
    groups: dict[tuple[str, str, str], list[Firing]] = {}
    for firing in firings:
        if firing.failed:
            origin = firing.twin_id if firing.related_id else ""
            groups.setdefault((firing.rule, firing.code, origin), []).append(firing)
    fails, takes = ("would fail", "would take") if simulated else ("failed", "took")
    for (rule, _, origin), alike in groups.items():
        by_twin = {firing.related_id or firing.twin_id: firing for firing in alike}
        if origin:
            twins = (
                f"{plural(len(by_twin), 'twin')} related to {origin}: {abbreviated_list(by_twin)}"
            )
            by_twin = {twins: alike[0]}
        elif len(by_twin) > _SPELLED_OUT_MAX:
            by_twin = {abbreviated_list(by_twin): alike[0]}
        for twins, firing in by_twin.items():
            reason = ": ".join(filter(None, (firing.code, firing.detail))) or "no reason given"
            text = f"The rule {rule} {fails} on {twins} ({reason})."
            text += f" The transaction itself {takes} effect."
            advice = f" {rule_terms.REFUSED_TWINS}." if origin and not simulated else ""
            fields = {"rule": rule, "twin": firing.twin_id, "error": firing.code}
            yield Finding("RULE_FAILED", text.replace("`", "'") + advice, **fields)


async def unfinished(
    session: Session, receipt: TransactionReceipt, known: set[str]
) -> list[Finding]:
    """Returns a warning for each action on each related twin that a transaction has only begun.

    A receipt does not say whether twins are left, so a node is asked. `known` has versions with
    such an action, since one that reached no twin can look like any other firing.
    """
    begun = _begun(receipt.firings, known)
    if not begun or any(event.kind is EventKind.RULE_TRIGGERED for event in receipt.events):
        return []
    warnings = []
    unread = {*begun}
    async with best_effort(session, None):
        for twin_id in [*dict.fromkeys(twin_id for _, twin_id in begun)][:_TWINS_READ_MAX]:
            with suppress_codes(Code.TWIN_NOT_FOUND):
                for rule in await twin_rules.reported(session, twin_id, None):
                    if (rule.id, twin_id) in begun and (progress := rule.progress):
                        unread.discard((rule.id, twin_id))
                        if not progress.finished:
                            text = f"is not finished with {escape_untrusted(twin_id)}: {progress}"
                            warnings.append(_advice(rule.id, twin_id, text))
    if unread and sum(bool(firing.related_id) for firing in receipt.firings) >= _FULL_PARTS_MIN:
        twins = abbreviated_list({twin_id for _, twin_id in unread})
        warnings.append(_advice(*min(unread), f"may not have reached each twin related to {twins}"))
    return warnings


def _begun(firings: Sequence[Firing], known: set[str]) -> list[tuple[str, str]]:
    fired = [firing for firing in firings if not firing.failed and not firing.related_id]
    rules = known | {firing.rule for firing in firings if firing.related_id}
    return [
        (firing.rule, firing.twin_id)
        for firing in fired
        if firing.rule in rules or not firing.events
    ]


def _advice(version: str, twin_id: str, text: str) -> Finding:
    name = escape_untrusted(version)
    trigger = Step.TRIGGER_RULE.inline(rule=name.partition("@")[0], twin=escape_untrusted(twin_id))
    text = f"The rule {name} {text}. {_CONTINUED}: {trigger}"
    return Finding("RULE_UNFINISHED", text, rule=version, twin=twin_id)
