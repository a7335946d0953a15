"""Approvals as one identity may read them. Nothing is written: people answer with their own keys.

Read `answers`, then `queries`.
"""
