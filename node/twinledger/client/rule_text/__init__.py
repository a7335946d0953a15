"""Translates the text of rules into the syntax trees that the ledger stores, and checks them.

It runs in clients only, so no parser is part of consensus, and it does no I/O. The reverse
direction needs no parser: it is `twins.rules.printing`.

Read in this order: ``grammar.lark``, ``syntax`` (runs it), ``parser`` with ``expressions`` and
``literals`` (from lark's tree to messages), ``problems``; then ``checker`` (a rule against its
models), ``completing`` (what its text leaves open), ``inference`` (the types of expressions),
``traps`` (its warnings), ``coverage`` (the models that it leaves out) and ``explaining`` (a rule in
sentences).
"""

from twinledger.client.rule_text.checker import Checked, check_rule, further_models, models_named
from twinledger.client.rule_text.completing import require_protocol
from twinledger.client.rule_text.explaining import explanation
from twinledger.client.rule_text.parser import heading, outline, parse_expression, parse_rule
from twinledger.client.rule_text.problems import InvalidRule, Problem

__all__ = [
    "Checked",
    "InvalidRule",
    "Problem",
    "check_rule",
    "explanation",
    "further_models",
    "heading",
    "models_named",
    "outline",
    "parse_expression",
    "parse_rule",
    "require_protocol",
]
