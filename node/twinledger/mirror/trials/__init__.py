"""Tries a rule on the history of twins, to show what it would have done. Nothing is written.

Read in this order: `answers`, `checking` (a rule's text against its model), `timeline` (one twin's
transactions), `backtest` (those by the rule, with the ledger's own code), `second_backtest` and
`clocks` (the same for the second edition), and `replaying`.
"""
