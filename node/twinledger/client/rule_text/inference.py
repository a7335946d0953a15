"""Gives every part of an expression a type, and reports what could only fail in execution.

A part with an error has the type ``any``, which fits everywhere, so one mistake is reported once.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

from twinledger.client.rule_text.expressions import Positions, nodes_of
from twinledger.client.rule_text.model_types import (
    ANY,
    TwinModel,
    Type,
    own_path,
    part_type,
    previous_advice,
    relationship_of,
    type_of,
)
from twinledger.client.rule_text.parser import ledger_words
from twinledger.client.rule_text.problems import Problem, problem_at
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.models import ValueType
from twinledger.core.twins.rules.evaluating import (
    MAX_STEPS,
    MISSING,
    EvaluationError,
    Meter,
    OutOfSteps,
    evaluate,
)
from twinledger.core.twins.rules.expressions import read_expression
from twinledger.core.twins.rules.functions import FUNCTIONS, Function
from twinledger.core.twins.rules.printing import print_expression
from twinledger.v1.rule_pb2 import Expression

PROBLEMS_MAX: Final = 20
_ALL_STEPS_MAX: Final = 10 * MAX_STEPS
"""After this many steps no further constant of a rule is evaluated."""
_TEXT_LENGTH_MAX: Final = 200
_NUMBERS: Final = frozenset({"int", "double"})
_SIGNS: Final = {"neg": "-", "[]": "an index"}
_ORDERING: Final = frozenset({"<", "<=", ">", ">=", "min", "max"})
_TEXT_FUNCTIONS: Final = frozenset(
    {"size", "contains", "startsWith", "endsWith", "lowerAscii", "upperAscii"}
)
_ON_INSTANTS: Final = _ORDERING | {"==", "!=", "in", "+", "-", "int"}
_TWO_FORMS: Final = "is a dateTime, which is stored as a time or as a text; to handle both, write "
_AS_TEXT: Final = "string(timestamp({}))"
_TIME_ADVICE: Final = {
    "date": 'is a text like 2026-11-22; for a time write timestamp({} + "T00:00:00Z")',
    "duration": "is a text like PT90M, which rules cannot read as a duration; compare it with =="
    " only, or keep a number of seconds in the model",
}
"""By schema, for a text that is used as a time."""

_Variables = Mapping[str, Type]


class Report:
    """The errors and warnings so far, each at a part of the rule's message."""

    def __init__(self, text: str, positions: Positions) -> None:
        self._text = text
        self._positions = positions
        self.errors: list[tuple[int, str]] = []
        self._warnings: list[tuple[int, str]] = []
        self._pitfalls: list[tuple[int, str]] = []

    def error(self, part: object, message: str) -> None:
        """Adds an error."""
        self.errors.append((self._positions.of(part), message))

    def warn(self, part: object, message: str) -> None:
        """Adds a warning."""
        self._warnings.append((self._positions.of(part), message))

    def pitfall(self, part: object, message: str) -> None:
        """Adds a warning that the rule will miss data, or fail on data that is valid."""
        self.warn(part, message)
        self._pitfalls.append(self._warnings[-1])

    @contextmanager
    def refusals(self, part: object) -> Iterator[None]:
        """Turns a `LedgerError` into an error at this part, and goes on after the block."""
        try:
            yield
        except LedgerError as error:
            self.error(part, ledger_words(error))

    @contextmanager
    def at_target(self, part: object) -> Iterator[None]:
        """As `refusals`, but makes pitfalls of all errors: a related twin may be of a subtype."""
        count = len(self.errors)
        with self.refusals(part):
            yield
        for offset, message in self.errors[count:]:
            self._warnings.append((offset, f"the related twin's model does not fit: {message}"))
            self._pitfalls.append(self._warnings[-1])
        del self.errors[count:]

    def wrap(self, part: Expression, call: str) -> None:
        """Makes a part the argument of a call. All that it holds keeps its position in the text."""
        positions = self._positions
        offsets = [positions.of(expression) for expression in nodes_of(part)]
        part.CopyFrom(Expression(call=call, arguments=[part]))
        for node, offset in zip(nodes_of(part.arguments[0]), offsets, strict=True):
            positions.mark(node, offset)

    def problems(self) -> tuple[Problem, ...]:
        """Returns the first errors in the text."""
        return self._first(self.errors)

    def warnings(self) -> tuple[Problem, ...]:
        """Returns the first warnings in the text."""
        return self._first(self._warnings)

    def pitfalls(self) -> tuple[Problem, ...]:
        """Returns the first pitfalls in the text."""
        return self._first(self._pitfalls)

    def _first(self, entries: Sequence[tuple[int, str]]) -> tuple[Problem, ...]:
        return tuple(problem_at(self._text, *entry) for entry in sorted(entries)[:PROBLEMS_MAX])


class Inference:
    """Types the expressions of one rule.

    Attributes:
        types: The type of each distinct part but the literals, by its text.
    """

    def __init__(
        self, model: TwinModel | None, report: Report, *, is_second: bool, converts: bool = False
    ) -> None:
        """With `converts`, a dateTime that is used as a time is wrapped in ``timestamp(...)``."""
        self._converts = converts
        self._is_second = is_second
        self._model = model
        self._report = report
        self._steps = 0
        self.types: Final[dict[str, str]] = {}

    def condition(self, message: Expression) -> None:
        """Checks an expression that must be true or false."""
        result = self._type(message, {})
        if result.kind not in ("bool", "any"):
            advice = "write a comparison, like x > 0"
            self._report.error(message, f"a condition must be a bool, not {result}; {advice}")

    def value(self, message: Expression) -> Type:
        """Checks an expression whose value is stored, and returns its type."""
        result = self._type(message, {})
        if "duration" in str(result).split():
            self._report.error(message, "a duration cannot be stored; write int(...) for seconds")
            return ANY
        return result

    def store(self, message: Expression, result: Type, schema: ValueType) -> None:
        """Checks that the value of an expression fits a model's schema."""
        if (result.schema_name, schema.text) == ("dateTime", "string"):
            self._advise(message, _TWO_FORMS + _AS_TEXT)
        elif result.constant is not None:
            with self._report.refusals(message):
                schema.conform(result.constant[0])
        elif not _fits(result, wanted := type_of(schema)):
            convert = "round" if (wanted.kind, result.kind) == ("int", "double") else wanted.kind
            is_plain = convert in ("round", "int", "double", "string")
            advice = f"write {convert}(...)" if is_plain else "write a value of that type"
            with self._report.refusals(message):
                raise schema.model.violation(schema.path, f"is {wanted}, not {result}; {advice}")

    def _type(self, message: Expression, variables: _Variables) -> Type:
        if kind := message.literal.WhichOneof("kind"):
            value = None if kind == "null_value" else getattr(message.literal, kind)
            return Type(kind.removesuffix("_value"), constant=(value,))
        result, unit = ANY, ""
        with self._report.refusals(message):
            if message.call:
                result = self._call(message, variables)
            elif message.variable:
                result = variables[message.variable]
            elif self._model is not None:
                result, unit = self._read(message, self._model)
        text = shortened(print_expression(message), _TEXT_LENGTH_MAX)
        self.types.setdefault(text, f"{result} in {unit}" if unit else str(result))
        return result

    def _read(self, message: Expression, model: TwinModel) -> tuple[Type, str]:
        """Returns the type and the unit of a value of the twin or of a related one."""
        path = own_path(message.read)
        relationship = relationship_of(message.read)
        if not relationship:
            try:
                return model.read_type(path), model.unit(path)
            except LedgerError as error:
                advice = previous_advice(message.read, is_second=self._is_second)
                words = ledger_words(error)
                self._report.error(
                    message, words.partition("; write")[0] + advice if advice else words
                )
                return ANY, ""
        model.require_relationship(relationship)
        if target := model.target(relationship):
            with self._report.at_target(message):
                return target.read_type(path), target.unit(path)
        return ANY, ""

    def _call(self, message: Expression, variables: _Variables) -> Type:
        name = message.call
        errors_before = len(self._report.errors)
        arguments: list[Type] = []
        for argument in message.arguments:
            if name in ("exists", "all") and len(arguments) == 1:
                variables = {**variables, argument.variable: _element(arguments[0])}
            arguments.append(self._type(argument, variables))
        if self._converts and name in _ON_INSTANTS and all(map(_is_about_time, arguments)):
            arguments = [*map(self._as_instant, message.arguments, arguments, strict=False)]
        self._check_times(message, arguments)
        if name == ".":
            result = part_type(arguments[0], message.arguments[1].literal.string_value)
        else:
            result = self._result(message, arguments)
        if name in ("/", "%") and arguments[1].constant == (0,):
            self._report.error(message, "this divides by zero; write another divisor")
        if len(self._report.errors) > errors_before:
            return result
        if name in ("==", "!=", "in"):
            self._compare(message, *arguments)
        is_fixed = not any(node.read or node.call == "now" for node in nodes_of(message))
        # A field alone may fail where has() around it does not.
        return self._evaluated(message, result) if is_fixed and name != "." else result

    def _as_instant(self, part: Expression, given: Type) -> Type:
        if given.schema_name != "dateTime":
            return given
        self._report.wrap(part, "timestamp")
        return Type("timestamp")

    def _check_times(self, message: Expression, arguments: Sequence[Type]) -> None:
        """Warns of a dateTime that works in one of its stored forms only, and of texts as times."""
        name = message.call
        for part, given in zip(message.arguments, arguments, strict=True):
            schema = given.schema_name
            if schema == "dateTime" and name in _ON_INSTANTS | _TEXT_FUNCTIONS:
                words = _TWO_FORMS + ("timestamp({})" if name in _ON_INSTANTS else _AS_TEXT)
            elif schema in _TIME_ADVICE and (
                name in ("timestamp", "duration") or (schema == "duration" and name in _ORDERING)
            ):
                words = _TIME_ADVICE[schema]
            else:
                continue
            self._advise(part, words)

    def _advise(self, part: Expression, words: str) -> None:
        text = shortened(print_expression(part), _TEXT_LENGTH_MAX)
        self._report.pitfall(part, f"{text} {words.format(text)}")

    def _result(self, message: Expression, arguments: Sequence[Type]) -> Type:
        name = message.call
        if name in ("list", "map"):
            return Type(name, _common(arguments if name == "list" else arguments[1::2]))
        kinds = _result_kinds(FUNCTIONS[name], [argument.kind for argument in arguments])
        if not kinds:
            self._report.error(message, _mismatch(FUNCTIONS[name], arguments))
            return ANY
        if name == "?:":
            return _common(arguments[1:]) or ANY
        if name == "[]" or (name in ("min", "max") and len(arguments) == 1):
            return arguments[0].item or ANY
        return Type(kinds.pop()) if len(kinds) == 1 else ANY

    def _compare(self, message: Expression, left: Type, right: Type) -> None:
        """Reports a comparison that has the same result whatever the twin holds."""
        constants: Sequence[CanonicalValue] = right.constant or ()
        if message.call == "in":
            items = constants[0] if constants else None
            right = _element(right)
            constants = items if isinstance(items, list) else ()
        kinds = {left.kind, right.kind}
        if "any" not in kinds and len(kinds) > 1 and kinds != _NUMBERS:
            advice = "write has(...) to test for a value" if "null" in kinds else "convert one side"
            self._report.error(message, f"{left} and {right} are never equal; {advice}")
            return
        for side, values in ((left, constants), (right, left.constant or ())):
            if side.schema and side.schema.text.startswith("enum:"):
                for value in values:
                    side.schema.conform(value)

    def _evaluated(self, message: Expression, result: Type) -> Type:
        """Evaluates a part that reads nothing, and returns its type with its value."""
        if self._steps > _ALL_STEPS_MAX:
            return result
        # A duration cannot be a result, so failures are looked for inside size([...]).
        listed = Expression(call="list", arguments=[message])
        try:
            self._evaluate(Expression(call="size", arguments=[listed]))
        except EvaluationError as error:
            self._report.error(message, f"this always fails: {error.reason}")
            return result
        except OutOfSteps:
            self._report.error(message, f"this takes more than {MAX_STEPS:,} steps; simplify it")
            return result
        except LedgerError:  # it uses an outer variable, or two more levels are too many
            return result
        with suppress(EvaluationError):
            return replace(result, constant=(self._evaluate(message),))
        return result

    def _evaluate(self, message: Expression) -> CanonicalValue:
        meter = Meter(MAX_STEPS)
        try:
            return evaluate(read_expression(message), lambda _path: MISSING, 0, meter)
        finally:
            self._steps += meter.used


def _is_about_time(given: Type) -> bool:
    return given.kind in ("timestamp", "duration") or given.schema_name == "dateTime"


def _element(collection: Type) -> Type:
    """Returns the type of a list's items or of a map's keys."""
    if collection.kind == "map":
        return Type("string")
    return collection.item or ANY


def _common(types: Sequence[Type]) -> Type | None:
    """Returns the type that all have, or None."""
    if instant := next((kind for kind in types if kind.schema_name == "dateTime"), None):
        return instant  # its kind is any, and whatever uses the result must convert it
    if len({str(kind) for kind in types}) != 1 or types[0].kind == "any":
        return None
    return Type(types[0].kind, types[0].item)


def _fits(given: Type, wanted: Type) -> bool:
    if "any" in (given.kind, wanted.kind) or (given.kind, wanted.kind) == ("int", "double"):
        return True
    return given.kind == wanted.kind and _fits(given.item or ANY, wanted.item or ANY)


def _result_kinds(function: Function, kinds: Sequence[str]) -> set[str]:
    """Returns the results of all signatures that fit. More arguments are taken pair by pair."""
    is_paired = function.variadic and len(kinds) > 1
    groups = [(kinds[0], kind) for kind in kinds[1:]] if is_paired else [tuple(kinds)]
    results: set[str] = set()
    for group in groups:
        fitting = {
            signature.result
            for signature in function.signatures
            if len(signature.parameters) == len(group)
            and all(
                a == b or "any" in (a, b) for a, b in zip(signature.parameters, group, strict=True)
            )
        }
        if not fitting:
            return set()
        results |= fitting
    return results


def _mismatch(function: Function, arguments: Sequence[Type]) -> str:
    kinds = [argument.kind for argument in arguments]
    if function.name in ("<", "<=", ">", ">=") and kinds[0] == "bool":
        return (
            f"{function.name} cannot compare a bool with that; write a range like 20 < x && x < 40"
        )
    texts = [argument.schema_name for argument in arguments if argument.schema_name in _TIME_ADVICE]
    if texts and {"timestamp", "duration"} & {*kinds}:
        return f"a {texts[0]} of a model {_TIME_ADVICE[texts[0]].format('...')}"
    near = [
        signature for signature in function.signatures if signature.parameters[:1] == (kinds[0],)
    ]
    taken = ", ".join(
        f"({', '.join(signature.parameters)})" for signature in near or function.signatures
    )
    name = _SIGNS.get(function.name, function.name)
    return f"{name} cannot take ({shortened(', '.join(kinds), 60)}); give it {taken}"
