"""Scores predictions from the tables, with the reader's rights. Nothing is written.

Read `answers`, then `queries`. The arithmetic is in `twinledger.core.predictions`.
"""
