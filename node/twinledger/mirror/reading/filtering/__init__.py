"""Filters on twins: what was typed, and what it means.

Read in this order: `filters` (their text), `model_scope` and `declarations` (what models say),
and `predicates` (their meaning).
"""
