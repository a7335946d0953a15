"""Warns of rules that are legal and well typed, but probably do not do what their author means.

Each warning must be true and name a remedy. An ordinary rule gets none.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from twinledger.client.rule_text.expressions import Positions, nodes_of, reads_of
from twinledger.client.rule_text.inference import Report
from twinledger.client.rule_text.model_types import TwinModel, own_path, relationship_of
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.rules.deciding import Budget, holds
from twinledger.core.twins.rules.definitions import READINGS, RESULTS, SETTINGS, Definition, overlap
from twinledger.core.twins.rules.evaluating import MAX_STEPS, MISSING
from twinledger.core.twins.rules.expressions import BEFORE, read_expression
from twinledger.core.twins.rules.printing import (
    print_path,
    print_protected,
    print_read,
    print_relationship,
)
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import Expression, RuleDefinition

_SERIES: Final = "telemetry/"
_MIRRORED: Final = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "=="}


class Traps:
    """The warnings about one rule whose names are resolved."""

    def __init__(
        self,
        definition: RuleDefinition,
        positions: Positions,
        report: Report,
        model: TwinModel | None,
    ) -> None:
        self._definition = definition
        self._positions = positions
        self._report = report
        self._model = model
        self._is_second = definition.HasField("second")
        is_require = definition.HasField("require")
        self._condition = definition.require if is_require else definition.when.condition
        self._nodes = list(nodes_of(self._condition))

    def warn(self, series: Collection[str]) -> None:
        """Warns of all that the rule and its model show, given the series that twins have."""
        if self._definition.HasField("require"):
            self._of_require()
            self._of_absence()
        elif self._definition.HasField("when"):
            self._of_when()
        self._of_several_targets()
        if self._is_second:
            self._of_several_series(series)
        if self._definition.second.protects:
            with suppress(LedgerError):  # the check reports that
                self._of_protection(read_definition(self._definition))

    def _of_protection(self, rule: Definition) -> None:
        for word, part in self._positions.protected.items():
            if not rule.protectable(word):
                self._report.warn(part, f"this rule has no {word} to protect; leave the word out")
        protected = self._definition.second.protects
        settings = {*rule.protectable(SETTINGS)} - {*rule.protectable(RESULTS)}
        if READINGS in protected and SETTINGS not in protected and settings:
            fault = f"one side can still change {print_path(min(settings))}, which the rule reads"
            advice = f'to prevent that, write "protects {print_protected([*protected, SETTINGS])}"'
            part = self._positions.protected.get(READINGS) or self._positions.first_party
            self._report.warn(part, f"{fault}; {advice}")

    def _of_require(self) -> None:
        nodes = self._nodes
        report = self._report
        second = self._definition.second
        series = next((node for node in nodes if node.read.startswith(_SERIES)), None)
        if series and not self._is_second:
            fault = f"a require sees only the latest sample of {print_path(series.read)}"
            effect = "a backdated sample, or one that is not the newest of its batch, passes it"
            report.pitfall(series, f"{fault}: {effect}")
        if related := next((node for node in nodes if relationship_of(node.read)), None):
            fault = "this is checked only when this twin changes: the related twin can change"
            report.pitfall(related, f"{fault} freely, and this twin is then stuck until it fits")
        guards, rest = _guarded(self._condition)
        for part in _conjuncts(rest):
            reads = sorted(argument.read for argument in part.arguments)
            if part.call in ("<", ">", "!=") and reads[0] == BEFORE + reads[1]:
                fault = f"this rejects each transaction that leaves {print_read(reads[1])} as it is"
                advice = "leave it out" if part.call == "!=" else f"write {part.call}="
                report.pitfall(part, f"{fault}; {advice}")
        for path, guard in guards.items():
            is_compared = any(node.read == BEFORE + path for node in nodes)
            if is_compared and BEFORE + path not in guards and not path.startswith(_SERIES):
                fault = f"whoever deletes {print_read(path)} can then set it to any value"
                report.pitfall(guard, f"{fault}; write !has({print_read(BEFORE + path)}) instead")
        if (second.follows or second.parties) and _is_never_true(self._condition):
            fault = "this is never true, so the rule rejects every change of its twins"
            report.pitfall(self._condition, f"{fault}, and its terms make it hard to end")

    def _of_absence(self) -> None:
        """A previous value is absent only if the present one is, so both get one warning."""
        reads = {node.read for node in self._nodes}
        guards = (node.arguments[0].read for node in self._nodes if node.call == "has")
        tested = {path.removeprefix(BEFORE) for path in guards}
        for node in self._nodes:
            path = node.read.removeprefix(BEFORE)
            if path and not any(f"{tested_path}/".startswith(f"{path}/") for tested_path in tested):
                tested.add(path)
                fault = f"{print_read(path)} may be absent, and a transaction that leaves the twin"
                advice = f"to allow that, begin with !has({print_read(path)}) ||"
                if BEFORE + path in reads:
                    guard = f"!has({print_read(BEFORE + path)}) ||"
                    advice = f"to allow that until it is first written, begin with {guard}"
                self._report.warn(node, f"{fault} without it is rejected; {advice}")

    def _of_when(self) -> None:
        when = self._definition.when
        nodes = self._nodes
        report = self._report
        clock = next((node for node in nodes if node.call == "now"), None)
        is_timed = self._is_second and (when.duration_us or clock)
        if not is_timed and not any(node.read for node in nodes):
            fault = "the condition reads nothing of the twin, so no change can make it true"
            report.warn(when.condition, f"{fault}; compare a property or a series")
        elif clock and not self._is_second:
            fault = "time alone fires no rule of edition 1: the condition is tested only when the"
            report.pitfall(clock, f'{fault} twin changes; under protocol 2 write "edition 2"')
        if self._definition.second.follows and any(
            action.HasField("create") for action in when.actions
        ):
            fault = "it follows the twin to any buyer, whether it is offered to that member or not"
            report.warn(when, f"{fault}, and creates twins there that your member will own")
        wavers = not self._is_second or any(
            own_path(expression.read).startswith(_SERIES) for expression in nodes
        )
        if wavers and not when.dead_time_us and not when.duration_us:
            fault = "without a dead time, a value that wavers fires the rule again and again"
            report.warn(when, f'{fault}; write "at most once in 1h" before "then"')
        for read in self._positions.silent:
            meaning = self._model.meaning(read.read) if self._model else ""
            if meaning.startswith("map") and _SERIES not in read.read:
                fault = f"writes to single fields of {print_read(read.read)} do not end its silence"
                report.pitfall(read, f"{fault}; name a field that is always written")

    def _of_several_targets(self) -> None:
        for action in self._definition.when.actions:
            aimed = action.set if action.HasField("set") else action.send
            if not aimed.each and (name := self._if_several(aimed.relationship)):
                fault = f"the model allows several {name}, and on a twin that has several the rule"
                needs = "" if self._is_second else ", which needs protocol 2"
                advice = f'to act on all of them write "on each {name}"{needs}'
                self._report.pitfall(action, f"{fault} fails with NO_RELATED_TWIN; {advice}")
        reads = {
            relationship_of(expression.read): expression
            for expression in reads_of(self._definition)[::-1]
        }
        effect = "rejects every change" if self._definition.HasField("require") else "fails"
        for relationship, read in reads.items():
            if name := self._if_several(relationship):
                fault = f"the model allows several {name}, and on a twin that has several the rule"
                advice = 'read along a relationship whose maxMultiplicity is 1, or act "on each"'
                self._report.pitfall(read, f"{fault} {effect}; {advice}")

    def _if_several(self, relationship: str) -> str:
        """Returns a relationship as text if the model allows several of it; else nothing."""
        if relationship and self._model is not None:
            with suppress(LedgerError):  # the checker reports an unknown one
                if self._model.compiled.relationship_rule(relationship).max_multiplicity != 1:
                    return print_relationship(relationship)
        return ""

    def _of_several_series(self, series: Collection[str]) -> None:
        known = series if self._model is None else self._model.series()
        reads: dict[str, Expression] = {}
        for node in self._nodes:
            if (path := node.read.removeprefix(BEFORE)).startswith(_SERIES):
                path = path.removeprefix(_SERIES)
                reads.setdefault(
                    next((known_path for known_path in known if overlap(known_path, path)), path),
                    node,
                )
        if len(reads) > 1:
            (first, _), (second, read), *_ = reads.items()
            fault = f"{print_path(first)} and {print_path(second)} are compared row by row only if"
            effect = "otherwise each sample meets the other's latest"
            self._report.warn(read, f"{fault} one transaction records both; {effect}")

    def warn_of_derived(self, others: Iterable[RuleDefinition]) -> None:
        """Warns if the condition reads what one of these rules derives from a series."""
        for other in others if self._is_second else ():
            path, name = other.derive.path, other.name
            series = [
                expression.read
                for expression in reads_of(other)
                if expression.read.startswith(_SERIES)
            ]
            reads = (node for node in self._nodes if overlap(node.read.removeprefix(BEFORE), path))
            if path and series and name != self._definition.name and (read := next(reads, None)):
                fault = f"the rule {name} derives {print_read(path)} only from the last sample of"
                advice = f"to see every sample, read {print_read(series[0])} here"
                self._report.pitfall(read, f"{fault} a batch; {advice}")

    def warn_of_versions(self, versions: Mapping[str, TwinModel]) -> None:
        """Warns of later versions of the model in which a name is missing or means something else.

        A subtype inherits every name as it is, so it needs no look of its own.
        """
        definition, model = self._definition, self._model
        used: list[tuple[object, str]] = [
            (expression, expression.read) for expression in reads_of(definition)
        ]
        used += [(expression, expression.read) for expression in self._positions.silent]
        if definition.HasField("derive"):
            used.append((definition.derive, definition.derive.path))
        for action in definition.when.actions:
            aimed = action.set if action.HasField("set") else action.send
            if aimed.relationship:
                used.append((action, f"relationship/{aimed.relationship}"))
            else:
                used += [(assignment, assignment.path) for assignment in action.set.assignments]
                if action.HasField("send"):
                    used.append((action, f"command/{action.send.name}"))
        seen = set[str]()
        for part, read in used:
            name = relationship_of(read)
            path = f"relationship/{name}" if name else own_path(read)
            if path in seen or model is None:
                continue
            seen.add(path)
            for model_id, version in versions.items():
                if change := model.change_in(version, path):
                    self._report.pitfall(part, f"the rule also binds {model_id}, which {change}")
                    break


def _guarded(condition: Expression) -> tuple[dict[str, Expression], Sequence[Expression]]:
    """Splits ``!has(a) || b || c`` into its guards by their paths, and the other alternatives."""
    guards = {}
    rest = []
    for argument in condition.arguments if condition.call == "||" else [condition]:
        if argument.call == "!" and argument.arguments[0].call == "has":
            guards[argument.arguments[0].arguments[0].read] = argument
        else:
            rest.append(argument)
    return guards, rest


def _conjuncts(alternatives: Sequence[Expression]) -> Sequence[Expression]:
    """Returns the comparisons that must all be true, if there is just one alternative."""
    if len(alternatives) != 1:
        return []
    parts = alternatives[0].arguments if alternatives[0].call == "&&" else alternatives
    return [expression for expression in parts if expression.call in (*_MIRRORED, "!=")]


def _is_never_true(condition: Expression) -> bool:
    """Finds constants that are false, and limits on one value that exclude each other."""
    budget = Budget(10 * MAX_STEPS)

    def never(part: Expression) -> bool:
        if part.call == "||":
            return all(map(never, part.arguments))
        if part.call == "&&":
            return any(map(never, part.arguments)) or _has_empty_range(_conjuncts([part]))
        if any(node.read or node.call == "now" for node in nodes_of(part)):
            return False
        return not holds(read_expression(part), lambda _path: MISSING, 0, budget)

    with suppress(LedgerError):  # it is too costly to tell
        return never(condition)
    return False


def _has_empty_range(comparisons: Iterable[Expression]) -> bool:
    # The second item orders a strict limit just inside its number.
    lowest: dict[str, tuple[float, int]] = {}
    highest: dict[str, tuple[float, int]] = {}
    for comparison in comparisons:
        (left, right), sign = comparison.arguments, comparison.call
        if right.read:
            left, right, sign = right, left, _MIRRORED.get(sign, sign)
        kind = right.literal.WhichOneof("kind")
        if left.read and kind in ("int_value", "double_value"):
            number = getattr(right.literal, kind)
            if sign in (">", ">=", "=="):
                limit = (number, int(sign == ">"))
                lowest[left.read] = max(lowest.get(left.read, limit), limit)
            if sign in ("<", "<=", "=="):
                limit = (number, -int(sign == "<"))
                highest[left.read] = min(highest.get(left.read, limit), limit)
    return any(lowest[path] > highest[path] for path in lowest.keys() & highest.keys())
