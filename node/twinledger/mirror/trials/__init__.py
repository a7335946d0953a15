"""Tries a rule on the history of twins, to show what it would have done. Nothing is written.

The readings and the scanner are those of `episodes`. Read in this order: `answers`, `checking` (a
rule's text against its model), `report`, `history` (the readings and episodes of a period), `steps`
(their order), `judging` (what the rule does at each step), and `replaying`.
"""
