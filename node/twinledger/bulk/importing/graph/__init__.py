"""Compares an import's twins and relationships with the ledger.

Start with ``twins``, whose changes ``creations`` builds. ``relationships`` follows.
"""
