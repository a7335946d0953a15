"""Renames all series of a sensor, as in --rename 'north *=*', and lists their former names.

A source that gains a second sensor needs an option such as --combine apart, which also renames the
series of the first.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import compress, islice, product
from typing import Final

from twinledger.exchange.records import NO_AFFIXES, Affixes, Note, Record, SampleRun
from twinledger.exchange.tables.asking.inquiries import Reader
from twinledger.exchange.tables.mapping import ALL_SHEETS, TableMapping
from twinledger.exchange.tables.table import quoted
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.patterns import lazy_pattern

_RULE: Final = lazy_pattern(r"(?s)(?>((?:.*?[ /])??\*(?: \[.*?\])?)=)(.*)\*(.*)")
"""A column such as u* is no pattern: its star does not stand alone."""
_FORMS_MAX: Final = 32


class SensorRenames:
    """Applies the values of --rename that have a star, to all sources of an import."""

    def __init__(self) -> None:
        self._patterns: dict[str, None] = {}
        self._used = set[str]()
        self._origins: dict[tuple[str, str], str] = {}

    def applied(self, read: Reader, mapping: TableMapping) -> Iterator[Record]:
        """Yields the records of one source, or raises BAD_REQUEST if two series get one name."""
        matches = {it: None if mapping.id else _RULE.fullmatch(it) for it in mapping.rename}
        rules = {it[1]: Affixes((it[2],), it[3]) for it in matches.values() if it}
        self._patterns |= dict.fromkeys(rules)
        is_one_sheet = mapping.combine == "apart" and mapping.sheet not in (None, ALL_SHEETS)
        sheet = [f"{mapping.sheet} "] * is_one_sheet
        former = lru_cache(4096)(lambda it: _former(it, sheet, rules))
        for record in read(replace(mapping, rename=tuple(it for it in matches if not matches[it]))):
            if type(record) is SampleRun and not record.is_from_ledger:
                record.former_affixes = former(record.affixes)
                if rules:
                    self._rename(record, rules.get(str(record.affixes)))
            yield record

    def notes(self) -> Iterator[Note]:
        """Yields a note for each pattern that no source has."""
        for pattern in (each for each in self._patterns if each not in self._used):
            yield Note(f"there are no series to rename that are called {quoted(pattern)}")

    def _rename(self, run: SampleRun, new: Affixes | None) -> None:
        name = run.series
        if new:
            self._used.add(str(run.affixes))
            run.series, run.former_affixes = new.around(run.affixes.inside(name)), ()
        if (other := self._origins.setdefault((run.twin, run.series), name)) != name:
            detail = f"--rename would mix the series {quoted(other)} and {quoted(name)}"
            raise LedgerError(Code.BAD_REQUEST, f"{run.file}: {detail}")


def _former(
    affixes: Affixes, sheet: Sequence[str], rules: dict[str, Affixes]
) -> tuple[Affixes, ...]:
    """Returns the affixes without some of their texts, or with the sheet as under --sheet '*'."""
    before, after = affixes.before, affixes.after
    choices = islice(product((True, False), repeat=len(before)), _FORMS_MAX)
    forms = [Affixes((*compress(before, it),), end) for it in choices for end in (after, "")]
    forms += (Affixes((*before[:i], *sheet, *before[i:]), after) for i in range(len(before) + 1))
    forms += [NO_AFFIXES, *(rules[it] for it in map(str, forms) if it in rules)]
    return tuple({str(it): it for it in forms if str(it) != str(affixes)}.values())
