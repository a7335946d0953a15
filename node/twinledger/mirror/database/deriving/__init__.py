"""Derives rows from blocks and records.

Read in this order: `state_rows` with `typed_values` (the form of a value that filters compare),
`history_rows`, `approval_rows` and `changes`.
"""
