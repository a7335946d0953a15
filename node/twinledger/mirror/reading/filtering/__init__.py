"""Parses filters on twins, and resolves them against the registered models.

Read in this order: `filters` (their text), `model_scope` and `declarations` (what models say),
and `predicates` (their meaning).
"""
