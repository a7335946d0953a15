"""`for 2h in total`: its text, its record, and what it may not be combined with."""

import pytest

from twinledger.client.rule_text import InvalidRule, check_rule, parse_rule
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.rules.definitions import definition_from_canonical
from twinledger.core.twins.rules.printing import print_rule
from twinledger.core.twins.rules.well_formed import protocol_of_definition, read_definition

HEAD = 'rule spoiled for model "Box" when '


def test_a_total_survives_printing_and_storing_and_needs_protocol_3():
    checked = check_rule(HEAD + "total > 8 for 2h in total then raise spoiled")
    message, rule = checked.definition, read_definition(checked.definition)
    assert rule.second.in_total
    assert protocol_of_definition(message) == 3
    assert parse_rule(print_rule(message)) == message
    assert definition_from_canonical(rule.scope, rule.to_canonical()).to_message() == message
    assert "reaches 2 hours in total" in checked.explanation[1]


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("t > 8 for 2h in total then raise a set b = 1", "cannot set anything"),
        ("t > 8 for 2h in total at most once in 1d then raise a", "reached only once"),
        ("silent(t) for 2h in total then raise a", "silences are not added up"),
    ],
)
def test_the_parser_and_the_ledger_refuse_what_a_mirror_cannot_do(text, advice):
    with pytest.raises(InvalidRule, match=advice):
        parse_rule(HEAD + text)
    message = parse_rule(HEAD + text.replace(" in total", ""))
    message.when.in_total = True
    with pytest.raises(LedgerError, match="a total"):
        read_definition(message)
