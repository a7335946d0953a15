"""Applies the current mapping to a stored reading of unclear type or unit, before its retry."""

from twinledger.connectors.mapping.settings import Destination, PayloadMapping
from twinledger.connectors.readings import NUMBER_OR_TEXT, Row
from twinledger.core.inputs.digits import number_in
from twinledger.core.inputs.temperatures import Mark, split_mark
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.canonical import decode, encode


def restate_row(row: Row, mapping: Destination) -> Row:
    """Returns a row as the kind of value, or of temperature, that its mapping states."""
    if row.unit == NUMBER_OR_TEXT and isinstance(mapping, PayloadMapping):
        if mapping.text:
            return row._replace(unit="")
        if mapping.numeric and (number := number_in(str(decode(row.value)))) is not None:
            return row._replace(value=encode(float(number)), unit="")
    if mapping.unit is None or mapping.unit == row.unit:
        return row
    is_marked = split_mark(row.unit)[0] is not Mark.NONE
    if not is_marked and read_unit(row.unit) == read_unit(mapping.unit):
        return row._replace(unit=mapping.unit)
    return row
