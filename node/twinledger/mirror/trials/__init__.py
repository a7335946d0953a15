"""Tries a rule on the history of twins, to show what it would have done. Nothing is written.

The ledger's own code decides, or else the episodes do. Read in this order: `answers`, `checking` (a
rule's text against its model), `report`, `history` (the readings and episodes of a period), `steps`
and their two orders, `transactions` and `own_times`, then `turns` (the rule at one step), `judging`
(one twin's steps) and `replaying`.
"""
