"""The table of all operators and functions of expressions.

The tree's check, the evaluator, the client's type check and ``docs/rules.md`` all follow it.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum
from typing import Final

from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.rules import conversions, operators


class Style(StrEnum):
    """The form of a call in a rule's text."""

    OPERATOR = "operator"
    """With signs or a syntax of its own."""
    FUNCTION = "function"
    """``name(a, b)``."""
    METHOD = "method"
    """``a.name(b)``."""


@frozen
class Signature:
    """The types that a function takes, and the type that it then returns; ``any`` is every type."""

    parameters: tuple[str, ...]
    result: str


@frozen
class Function:
    """An operator or function.

    Attributes:
        name: Its name in the tree.
        style: Its form in a text.
        signatures: All the types that it takes.
        summary: Its meaning, for a person.
        example: An expression that uses it.
        result: An expression that equals the example.
        apply: Returns its value or failure from its arguments. None: the evaluator has a case.
        steps: Its cost, beside its arguments and their weight.
        variadic: Whether it also takes more arguments than a signature has, of the same types.
    """

    name: str
    style: Style
    signatures: tuple[Signature, ...]
    summary: str
    example: str
    result: str
    apply: Callable[..., object] | None = None
    steps: int = 1
    variadic: bool = False

    def takes(self, count: int) -> bool:
        """Returns whether it can be called with `count` arguments."""
        if self.name == "map":
            return count % 2 == 0
        fewest = len(self.signatures[0].parameters)
        return count == fewest or (self.variadic and count > fewest)


def _function(
    form: str,
    signatures: str,
    summary: str,
    example: str,
    apply: Callable[..., object] | None = None,
    steps: int = 1,
) -> Function:
    """Returns a row. The form is ``name``, ``name()`` or ``.name()``; ``...`` makes it variadic."""
    variadic = form.endswith(" ...")
    form = form.removesuffix(" ...")
    style = Style.FUNCTION if form.endswith("()") else Style.OPERATOR
    if style is Style.FUNCTION and form.startswith("."):
        style = Style.METHOD
        form = form[1:]
    sides = [part.split(">") for part in signatures.split(",")]
    parsed = tuple(Signature(tuple(left.split()), right.strip()) for left, right in sides)
    text, result = example.split(" gives ")
    name = form.removesuffix("()")
    return Function(name, style, parsed, summary, text, result, apply, steps, variadic)


_ALIKE: Final = ("bool", "int", "double", "string", "bytes", "timestamp", "duration")
_ORDER: Final = ",".join(
    [*(f"{kind} {kind} > bool" for kind in _ALIKE), "int double > bool, double int > bool"]
)
_EXTREME: Final = ",".join(
    ["list > any", *(f"{t} {t} > {t}" for t in _ALIKE), "int double > any, double int > any"]
)
_NUMBERS: Final = "int int > int, double double > double, int double > double, double int > double"
_TIMES: Final = "timestamp duration > timestamp, duration duration > duration"
_SIGNED: Final = "int > int, double > double, duration > duration"
_ROUNDING: Final = "int > int, double > int"
_QUANTIFIER: Final = "list any bool > bool, map any bool > bool"
_SEARCH: Final = "string string > bool"

# fmt: off
_TABLE: Final = (
    _function("==", "any any > bool",
              "Equal. Numbers are compared by value; other values of two types are never equal.",
              "[1, 2] == [1.0, 2.0] gives true"),
    _function("!=", "any any > bool", "Not equal.", '1 != "1" gives true'),
    _function("<", _ORDER,
              "Less: of two numbers, or two texts, bytes, bools, timestamps or durations.",
              "39.5 < 40 gives true"),
    _function("<=", _ORDER, "Less or equal.", "40 <= 40.0 gives true"),
    _function(">", _ORDER, "Greater. Texts are ordered by their UTF-8 bytes.",
              '"a" > "Z" gives true'),
    _function(">=", _ORDER, "Greater or equal.", 'duration("1d") >= duration("25h") gives false'),
    _function("&& ...", "bool bool > bool", "And. False if any side is, even if another fails.",
              "1 / 0 > 1 && false gives false"),
    _function("|| ...", "bool bool > bool", "Or. True if any side is, even if another fails.",
              "1 / 0 > 1 || true gives true"),
    _function("!", "bool > bool", "Not.", "!true gives false", operators.invert),
    _function("?:", "bool any any > any", "Chooses by a condition, and evaluates only that side.",
              '3 > 2 ? "high" : "low" gives "high"'),
    _function("+", f"{_NUMBERS}, {_TIMES}, duration timestamp > timestamp, string string > string,"
              "bytes bytes > bytes, list list > list",
              "Adds numbers, or a duration to a time; joins texts, bytes or lists.",
              "1 + 0.5 gives 1.5", operators.add, 2),
    _function("-", f"{_NUMBERS}, {_TIMES}, timestamp timestamp > duration",
              "Subtracts numbers or times. Two timestamps give a duration.",
              'timestamp(90) - timestamp(30) gives duration("1m")', operators.subtract, 2),
    _function("*", _NUMBERS, "Multiplies.", "6 * 7 gives 42", operators.multiply, 2),
    _function("/", _NUMBERS, "Divides. Two ints give an int, rounded towards zero.",
              "[7 / 2, 7 / 2.0] gives [3, 3.5]", operators.divide, 2),
    _function("%", "int int > int", "The remainder of ints, with the sign of the first.",
              "-7 % 2 gives -1", operators.remainder, 2),
    _function("neg", _SIGNED, "Changes the sign.", "-(1 + 2) gives -3", operators.negate),
    _function("in", "any list > bool, any map > bool",
              "Whether a list has the item, or a map the key.",
              '"off" in ["idle", "off"] gives true'),
    _function("list ...", "> list", "Makes a list.", "[1, 1 + 1] gives [1, 2]"),
    _function("map ...", "> map", "Makes a map. Its keys are texts, each once.",
              '{"a" + "b": 1} gives {"ab": 1}'),
    _function(".", "map string > any", "A map's value. Without the key it counts as missing.",
              '{"rpm": 900}.rpm gives 900'),
    _function("[]", "list int > any, map string > any",
              "A list's item, counted from 0, or a map's value.", "[10, 20][1] gives 20"),
    _function("has()", "any > bool", "Whether a property, a series or a map's key exists.",
              'has({"rpm": 900}.flow) gives false'),
    _function(".exists()", _QUANTIFIER, "Whether a condition is true for some item, or some key.",
              "[1, 5].exists(x, x > 4) gives true"),
    _function(".all()", _QUANTIFIER, "Whether a condition is true for every item, or every key.",
              "[1, 5].all(x, x > 4) gives false"),
    _function("now", "> timestamp", "The time of the block.",
              'now > timestamp("2020-01-01T00:00:00Z") gives true'),
    _function("size()", "string > int, bytes > int, list > int, map > int",
              "The number of characters (code points), bytes, items or entries. Also a method.",
              'size("pump") gives 4'),
    _function(".contains()", _SEARCH, "Whether a text has this part.",
              '"overheated".contains("heat") gives true', conversions.contains, 3),
    _function(".startsWith()", _SEARCH, "Whether a text begins with this part.",
              '"E42".startsWith("E") gives true', conversions.starts_with, 3),
    _function(".endsWith()", _SEARCH, "Whether a text ends with this part.",
              '"pump-7".endsWith("-8") gives false', conversions.ends_with, 3),
    _function(".lowerAscii()", "string > string", "Changes A to Z into a to z, and nothing else.",
              '"Pump".lowerAscii() gives "pump"', conversions.lower_ascii, 3),
    _function(".upperAscii()", "string > string", "Changes a to z into A to Z, and nothing else.",
              '"Pump".upperAscii() gives "PUMP"', conversions.upper_ascii, 3),
    _function("abs()", _SIGNED, "A number or a duration without its sign.",
              "abs(-2.5) gives 2.5", operators.absolute),
    _function("min() ...", _EXTREME, "The least of several values, or of one list.",
              "min(3, 1.5, 2) gives 1.5", operators.least, 3),
    _function("max() ...", _EXTREME, "The greatest of several values, or of one list.",
              "max([3, 1.5, 2]) gives 3", operators.greatest, 3),
    _function("floor()", _ROUNDING, "Rounds down to an int.",
              "floor(-2.5) gives -3", conversions.floor, 10),
    _function("ceil()", _ROUNDING, "Rounds up to an int.",
              "ceil(2.1) gives 3", conversions.ceil, 10),
    _function("round()", _ROUNDING, "Rounds to the nearest int; halves go away from zero.",
              "round(2.5) gives 3", conversions.nearest, 10),
    _function("int()", f"{_ROUNDING}, string > int, timestamp > int, duration > int",
              "Cuts off a fraction, or reads a text. A duration gives seconds; a timestamp, seconds"
              " since 1970.", 'int(duration("2m")) gives 120', conversions.to_int, 10),
    _function("double()", "int > double, double > double, string > double, duration > double",
              "The nearest double to an int or a text. A duration gives seconds.",
              'double("1e3") gives 1000.0', conversions.to_double, 30),
    _function("string()", ",".join(f"{kind} > string" for kind in _ALIKE),
              "Writes a value as text. Bytes must be UTF-8.",
              'string(2.5) + " bar" gives "2.5 bar"', conversions.to_string, 30),
    _function("bytes()", "string > bytes, bytes > bytes", "The UTF-8 bytes of a text.",
              'size(bytes("°C")) gives 3', conversions.to_bytes, 3),
    _function("bool()", "string > bool, bool > bool",
              "Reads true, True, TRUE, t or 1, and their opposites.",
              'bool("true") gives true', conversions.to_bool, 3),
    _function("timestamp()", "string > timestamp, int > timestamp, timestamp > timestamp",
              "Reads a time of RFC 3339, or seconds since 1970.",
              'timestamp("1970-01-01T01:01:00+01:00") gives timestamp(60)',
              conversions.to_timestamp, 50),
    _function("duration()", "string > duration, duration > duration",
              "Reads up to four numbers with the units d, h, m, s, ms, us or ns.",
              'duration("1h30m") gives duration("1.5h")', conversions.to_duration, 50),
)
# fmt: on

FUNCTIONS: Final[dict[str, Function]] = {function.name: function for function in _TABLE}
