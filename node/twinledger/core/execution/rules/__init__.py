"""Runs the rules after a transaction, as ``docs/formats`` specifies under "Rules".

The decisions themselves are in ``twins.rules``.

Read in this order:

    rule_pass: the order in which everything happens.
    book: finds the rules that bind a twin.
    inputs: reads a twin with a rule's rights.
    turn, first_edition: evaluate a `when` of the second or the first edition for one twin.
    memory: stores what a rule remembers of a twin.
    effects: applies what the rules do.
"""
