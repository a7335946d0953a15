"""Firings, and the values that caused them.

A firing is what the ledger did, so its values are those that the ledger had then, without later
samples or corrections. The ledger's `Moments` and its evaluator judge them.

Read `answers`, `disclosure` (who may learn of a firing), `scenes` (the moments of a transaction),
`matching` (which of them fired), `explaining`, and `queries`.
"""
