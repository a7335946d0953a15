"""Adds up the firings of a rehearsal by rule, and words the refusal of old samples."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from twinledger.client.plans.rehearsing.stand_in import Binding
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.records.rules import RuleFirings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import listing, plural
from twinledger.core.twins.rules.definitions import ActionKind, Definition
from twinledger.core.twins.rules.old_data import commands

_DESIRED: Final = "desired/"
_NAMED_MAX: Final = 3


def is_commanding(rule: Definition) -> bool:
    """Returns whether a rule sends a command, or sets a desired value of an existing twin."""
    return rule.path.startswith(_DESIRED) or any(map(commands, rule.actions))


def actions_of(rule: Definition) -> Iterator[str]:
    """Yields what a rule does when it fires, such as `sends stop`."""
    if rule.path:
        yield f"sets {rule.path}"
    for action in rule.actions:
        target = f" on {action.relationship}" if action.relationship else ""
        match action.kind:
            case ActionKind.SET:
                yield f"sets {listing(path for path, _ in action.assignments)}{target}"
            case ActionKind.SEND:
                yield f"sends {action.name}{target}"
            case ActionKind.CREATE:
                yield f"creates a twin of the model {action.name}"
            case ActionKind.RAISE:
                yield f"raises {action.name}"


def by_rule(bindings: Iterable[Binding]) -> tuple[RuleFirings, ...]:
    """Returns the totals of the rules in `bindings`, in the order of the rules' names."""
    grouped: dict[str, list[Binding]] = {}
    for binding in bindings:
        if binding.count or binding.old_causes:
            grouped.setdefault(binding.rule_id, []).append(binding)
    totals = []
    for rule_id, group in sorted(grouped.items()):
        rule = group[0].definition
        count = sum(firings.count for firings in group)
        causes = (
            [cause for firings in group for cause in firings.old_causes]
            if is_commanding(rule)
            else []
        )
        twins = tuple(dict.fromkeys(causes))
        actions = tuple(actions_of(rule))
        left_out = sum(firings.left_out for firings in group)
        totals.append(RuleFirings(rule_id, count, actions, len(causes), twins, left_out))
    return tuple(totals)


def refusal(firings: Sequence[RuleFirings]) -> LedgerError | None:
    """Returns the error for a write whose old samples would command a machine, if they would."""
    harmful = [rule_firings for rule_firings in firings if rule_firings.old_commands]
    sentences = [
        f"the rule {firings.rule} {'would' if firings.count >= firings.old_commands else 'may'}"
        f" fire {plural(firings.old_commands, 'time')} for {abbreviated_list(firings.twins)}, and"
        f" it {listing(firings.actions)}"
        for firings in harmful[:_NAMED_MAX]
    ]
    if more := harmful[_NAMED_MAX:]:
        sentences.append(f"likewise {plural(len(more), 'more rule')}")
    detail = printable("; ".join(sentences)).replace("`", "'")
    return LedgerError(Code.OLD_SAMPLES_WOULD_COMMAND, detail) if harmful else None
