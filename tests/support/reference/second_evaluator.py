"""A slow, simple evaluator that follows docs/formats, "Expressions", and shares no code.

A tree is a tuple of a name and its arguments. Failures are exceptions, numbers are calculated as
exact fractions and rounded once, texts are compared as bytes, and dates are counted by hand.
"""

import math
from dataclasses import dataclass
from decimal import ROUND_HALF_UP, Decimal
from fractions import Fraction
from itertools import groupby
from typing import Any

from twinledger.core.ledger.canonical import Timestamp

Tree = tuple[Any, ...]

MILLION = 10**6
DIGITS = "0123456789"
OWN_STEPS = {
    name: steps
    for steps, names in {
        2: "+ - * / %",
        3: "contains startsWith endsWith lowerAscii upperAscii min max bytes bool",
        10: "floor ceil round int",
        30: "double string",
        50: "timestamp duration",
    }.items()
    for name in names.split()
}
ORDERINGS = {"<": (-1,), "<=": (-1, 0), ">": (1,), ">=": (0, 1)}
UNITS_US = {"d": 86_400 * MILLION, "h": 3_600 * MILLION, "m": 60 * MILLION, "s": MILLION}
UNITS_US |= {"ms": 1_000, "us": 1}
DAYS_BEFORE_1970 = 719_162


@dataclass(frozen=True)
class Span:
    us: int


class FailedError(Exception):
    pass


class MissingError(FailedError):
    pass


class WrongTypesError(FailedError):
    pass


class ExhaustedError(Exception):
    pass


def need(condition: object, error: type[Exception] = FailedError) -> None:
    if not condition:
        raise error


def outcome(tree: Tree, twin: dict[str, Any], now_us: int, limit: int) -> tuple[str, Any, int]:
    """Returns "value", "missing", "failed" or "out of steps"; the value; and the steps."""
    run = Run(twin, now_us, limit)
    try:
        value = run.value(tree, {})
        run.pay(weight(value))
        need(not any(type(part) is Span for part in parts(value)))
    except ExhaustedError:
        return "out of steps", None, limit
    except FailedError as error:
        return "missing" if type(error) is MissingError else "failed", None, run.steps
    return "value", value, run.steps


def children(value: Any) -> list[Any]:
    return value if type(value) is list else list(value.values()) if type(value) is dict else []


def parts(value: Any) -> list[Any]:
    return [value, *(part for child in children(value) for part in parts(child))]


def depth(value: Any) -> int:
    return 1 + max(map(depth, children(value)), default=0) if type(value) in (list, dict) else 0


def weight(value: Any) -> int:
    if type(value) is dict:
        return sum(2 + weight(key) + weight(item) for key, item in value.items())
    if type(value) is list:
        return sum(1 + weight(item) for item in value)
    return len(value) // 16 if type(value) in (str, bytes) else 0


@dataclass
class Run:
    twin: dict[str, Any]
    now_us: int
    limit: int
    steps: int = 0

    def pay(self, steps: int) -> None:
        self.steps += steps
        need(self.steps <= self.limit, ExhaustedError)

    def value(self, tree: Tree, bound: dict[str, Any]) -> Any:
        name, *rest = tree
        if name in ("timestamp", "duration") and rest[0][0] == "literal":  # noqa: SIM102
            if type(rest[0][1]) is str:
                self.pay(1)
                return call(name, [rest[0][1]])
        self.pay(OWN_STEPS.get(name, 1))
        if name in ("literal", "variable", "now"):
            return (
                Timestamp(self.now_us)
                if not rest
                else (rest[0] if name == "literal" else bound[rest[0]])
            )
        if name == "read":
            path = rest[0] if rest[0] in self.twin else rest[0].removeprefix("before/")
            need(path in self.twin, MissingError)
            return self.twin[path]
        if name in ("&&", "||", "?:", "has", "exists", "all"):
            return self.lazy(name, rest, bound)
        return self.strict(name, [self.value(argument, bound) for argument in rest])

    def lazy(self, name: str, rest: list[Tree], bound: dict[str, Any]) -> Any:
        if name in ("&&", "||"):
            return self.search(name == "||", [(side, bound) for side in rest])
        if name == "has":
            self.pay(1)
            inner, *operands = rest[0]
            if inner == "read":
                return operands[0] in self.twin
            target, key = (self.value(operand, bound) for operand in operands)
            self.pay(weight(key))
            return key in self.typed(target, dict)
        first = self.value(rest[0], bound)
        if name == "?:":
            return self.value(rest[1] if self.typed(first, bool) else rest[2], bound)
        if type(self.typed(first, list, dict)) is dict:
            self.pay(sum(4 + weight(key) for key in first))
            first = sorted(first, key=str.encode)
        return self.search(name == "exists", [(rest[2], bound | {rest[1][1]: x}) for x in first])

    def typed(self, value: Any, *kinds: type) -> Any:
        if type(value) not in kinds:
            self.pay(4)
            raise FailedError
        return value

    def search(self, wanted: bool, sides: list[tuple[Tree, dict[str, Any]]]) -> bool:
        failures: list[FailedError] = []
        for tree, bound in sides:
            try:
                value = self.value(tree, bound)
                if (value if failures else self.typed(value, bool)) is wanted:
                    return bool(wanted)
            except FailedError as error:
                failures.append(error)
        if failures:
            raise failures[0]
        return not wanted

    def strict(self, name: str, values: list[Any]) -> Any:
        if name in (*ORDERINGS, "==", "!=", "in", ".", "[]"):
            self.pay(weight(values[0 if name == "in" and type(values[1]) is dict else 1]))
        elif name != "size":
            self.pay(sum(map(weight, values)))
        if name == "contains" and type(values[0]) is type(values[1]) is str:
            self.pay(len(values[0]) * len(values[1]) // 128)
        try:
            return call(name, values)
        except WrongTypesError:
            self.pay(4)
            raise FailedError from None


def key_of(value: Any) -> tuple[str, Any]:
    """Returns a family of types, and something that Python compares as the value is compared."""
    if type(value) in (int, float):
        return "number", Fraction(value)
    if type(value) is list:
        return "unordered", ("list", [key_of(item) for item in value])
    if type(value) is dict:
        return "unordered", ("map", {key: key_of(item) for key, item in value.items()})
    if value is None:
        return "unordered", None
    plain = value.encode() if type(value) is str else getattr(value, "us", value)
    return type(value).__name__, plain


def compare(left: Any, right: Any) -> int:
    (family, a), (other, b) = key_of(left), key_of(right)
    need(family == other != "unordered", WrongTypesError)
    return int(a > b) - int(a < b)


def integer(number: int) -> int:
    need(-(2**63) <= number < 2**63)
    return number


def double(exact: Fraction | Decimal, negative_zero: bool) -> float:
    need(-(2**1024) + 2**970 < exact < 2**1024 - 2**970)
    return float(exact) if exact else -0.0 if negative_zero else 0.0


def time(us: int) -> Timestamp:
    need(0 <= us + DAYS_BEFORE_1970 * UNITS_US["d"] < days_before(10_000, 1) * UNITS_US["d"])
    return Timestamp(us)


def span(us: int) -> Span:
    need(abs(us) * 1_000 < 2**63)
    return Span(us)


def arithmetic(name: str, a: Any, b: Any) -> Any:
    kinds = (type(a), type(b))
    if name == "+" and kinds in ((str, str), (bytes, bytes), (list, list)):
        return a + b
    times = {
        "+": {(Timestamp, Span): time, (Span, Timestamp): time, (Span, Span): span},
        "-": {(Timestamp, Span): time, (Timestamp, Timestamp): span, (Span, Span): span},
    }.get(name, {})
    if kinds in times:
        return times[kinds](a.us + b.us if name == "+" else a.us - b.us)
    need(set(kinds) <= ({int} if name == "%" else {int, float}), WrongTypesError)
    x, y = Fraction(a), Fraction(b)
    need(y or name in "+-*")
    exact = x + y if name == "+" else x - y if name == "-" else x * y if name == "*" else x / y
    if float not in kinds:
        return a - b * integer(int(exact)) if name == "%" else integer(int(exact))
    need(Fraction(float(a)) == x and Fraction(float(b)) == y)
    minus_a, minus_b = math.copysign(1, a) < 0, math.copysign(1, b) < 0
    zeros = {"+": minus_a and minus_b, "-": minus_a and not minus_b}
    return double(exact, zeros.get(name, minus_a != minus_b))


def call(name: str, values: list[Any]) -> Any:
    if name in ("list", "map"):
        need(depth(values) <= 16)
        keys = values[::2]
        need(name == "list" or len({key for key in keys if type(key) is str}) == len(keys))
        return values if name == "list" else dict(zip(keys, values[1::2], strict=True))
    if name in ("min", "max"):
        need(len(values) > 1 or type(values[0]) is list, WrongTypesError)
        items = values if len(values) > 1 else values[0]
        need(items)
        for item in items:
            compare(item, items[0])
        return (min if name == "min" else max)(items, key=lambda item: key_of(item)[1])
    if len(values) == 2:
        return binary(name, *values)
    function = UNARY[name].get(type(values[0]))
    if function is None:
        raise WrongTypesError
    return function(values[0])


def binary(name: str, a: Any, b: Any) -> Any:
    if name in ORDERINGS:
        return compare(a, b) in ORDERINGS[name]
    if name in ("==", "!="):
        return (key_of(a) == key_of(b)) == (name == "==")
    if name == "in":
        need(type(b) in (list, dict), WrongTypesError)
        return key_of(a) in map(key_of, b)
    if name in (".", "[]"):
        need((type(a), type(b)) in ((dict, str), (list, int)), WrongTypesError)
        need(b in a, MissingError) if type(a) is dict else need(b in range(len(a)))
        return a[b]
    if name in "+-*/%":
        return arithmetic(name, a, b)
    need(type(a) is type(b) is str, WrongTypesError)
    text, part = a.encode(), b.encode()
    starts = {"startsWith": [0], "endsWith": [len(text) - len(part)]}.get(
        name, range(len(text) + 1)
    )
    return any(at >= 0 and text[at : at + len(part)] == part for at in starts)


def digits(text: str) -> int:
    need(text and not text.strip(DIGITS))
    return int(text)


def unsigned(text: str) -> str:
    need(len(text) <= 40)
    return text[1:] if text[:1] in ("+", "-") else text


def read_int(text: str) -> int:
    return integer(digits(unsigned(text)) * (-1 if text[0] == "-" else 1))


def read_double(text: str) -> float:
    mantissa, has_exponent, exponent = unsigned(text).replace("E", "e").partition("e")
    digits(mantissa.replace(".", "", 1))
    if has_exponent:
        digits(unsigned(exponent))
    return double(Decimal(text), text[0] == "-")


def read_span(text: str) -> Span:
    runs = ["".join(run) for _, run in groupby(unsigned(text), str.isalpha)]
    need(len(runs) in (2, 4, 6, 8))
    total = Fraction(0)
    for number, unit in zip(runs[::2], runs[1::2], strict=True):
        whole, dot, fraction = number.partition(".")
        need(len(fraction) <= 9 and (unit in UNITS_US or unit == "ns"))
        amount = digits(whole) + Fraction(digits(fraction) if dot else 0, 10 ** len(fraction))
        total += amount * UNITS_US.get(unit, Fraction(1, 1_000))
    need(total.denominator == 1)
    return span(int(-total if text[0] == "-" else total))


def days_before(year: int, month: int) -> int:
    """Counts from the first day of the year 1; the month may be 13."""
    leap = year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)
    lengths = [31, 28 + leap, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
    past = year - 1
    return past * 365 + past // 4 - past // 100 + past // 400 + sum(lengths[: month - 1])


def read_time(text: str) -> Timestamp:
    need(len(text) >= 20 and text[4:19:3] == "--T::")
    year = digits(text[:4])
    month, day, hour, minute, second = (digits(text[at : at + 2]) for at in range(5, 20, 3))
    need(year and 1 <= month <= 12 and hour < 24 and minute < 60 and second < 60)
    need(1 <= day <= days_before(year, month + 1) - days_before(year, month))
    fraction, zone = (text[19:-1], "+00:00") if text[-1] == "Z" else (text[19:-6], text[-6:])
    need(len(text) >= 25 or text[-1] == "Z")
    need(zone[0] in "+-" and zone[3] == ":" and digits(zone[1:3]) < 24 and digits(zone[4:]) < 60)
    need(not fraction or (fraction[0] == "." and len(fraction) <= 10))
    ns = digits(fraction[1:]) * 10 ** (10 - len(fraction)) if fraction else 0
    need(ns % 1_000 == 0)
    minute -= (int(zone[1:3]) * 60 + int(zone[4:])) * (1 if zone[0] == "+" else -1)
    days = days_before(year, month) + day - 1 - DAYS_BEFORE_1970
    return time((((days * 24 + hour) * 60 + minute) * 60 + second) * MILLION + ns // 1_000)


def seconds_text(us: int) -> str:
    return format((Decimal(us) / MILLION).normalize(), "f")


def write_time(value: Timestamp) -> str:
    days, us = divmod(time(value.us).us + DAYS_BEFORE_1970 * UNITS_US["d"], UNITS_US["d"])
    year = days // 366 + 1
    while days_before(year + 1, 1) <= days:
        year += 1
    month = max(each for each in range(1, 13) if days_before(year, each) <= days)
    day = days - days_before(year, month) + 1
    minutes, us = divmod(us, UNITS_US["m"])
    clock = f"{minutes // 60:02}:{minutes % 60:02}:{'0' * (us < 10 * MILLION)}{seconds_text(us)}"
    return f"{year:04}-{month:02}-{day:02}T{clock}Z"


def write_double(value: float) -> str:
    shortest = Decimal(repr(value)).normalize()
    if -4 <= shortest.adjusted() < 16:
        return format(shortest, "f")
    return f"{shortest.scaleb(-shortest.adjusted()):f}e{shortest.adjusted():+03}"


def read_text(raw: bytes) -> str:
    text = raw.decode(errors="replace")
    need(text.encode() == raw)
    return text


def read_bool(text: str) -> bool:
    need(text in ("1", "t", "true", "True", "TRUE", "0", "f", "false", "False", "FALSE"))
    return text[0] in "1tT"


def rounding(function: Any) -> dict[type, Any]:
    def whole(value: float) -> int:
        need(-(2**63) < value < 2**63)
        return int(function(value))

    return {int: same, float: whole}


def shift(first: str, last: str, by: int) -> dict[type, Any]:
    return {str: lambda text: "".join(chr(ord(c) + by) if first <= c <= last else c for c in text)}


def same(value: Any) -> Any:
    return value


UNARY: dict[str, dict[type, Any]] = {
    "!": {bool: lambda x: not x},
    "neg": {int: lambda x: integer(-x), float: lambda x: -x, Span: lambda x: Span(-x.us)},
    "abs": {int: lambda x: integer(abs(x)), float: math.fabs, Span: lambda x: Span(abs(x.us))},
    "size": dict.fromkeys((str, bytes, list, dict), len),
    "lowerAscii": shift("A", "Z", 32),
    "upperAscii": shift("a", "z", -32),
    "floor": rounding(lambda x: Fraction(x) // 1),
    "ceil": rounding(lambda x: -(-Fraction(x) // 1)),
    "round": rounding(lambda x: Decimal(x).to_integral_value(ROUND_HALF_UP)),
    "int": rounding(int)
    | {str: read_int, Timestamp: lambda x: x.us // MILLION}
    | {Span: lambda x: int(Fraction(x.us, MILLION))},
    "double": {int: float, float: same, str: read_double}
    | {Span: lambda x: float(Fraction(x.us, MILLION))},
    "string": {bool: lambda x: str(x).lower(), int: str, float: write_double, str: same}
    | {bytes: read_text, Timestamp: write_time, Span: lambda x: seconds_text(x.us) + "s"},
    "bytes": {str: str.encode, bytes: same},
    "bool": {str: read_bool, bool: same},
    "timestamp": {str: read_time, int: lambda x: time(x * MILLION), Timestamp: same},
    "duration": {str: read_span, Span: same},
}
