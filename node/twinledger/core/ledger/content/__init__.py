"""The formats of detached content: bytes that the ledger commits to but does not hold.

These are formats and checks only; ``twins.content`` decides who may hold and read. They are
specified in ``docs/formats``, "Content". No error here quotes anything of a header or a chunk.

Read in this order: ``reference`` (what names a version), ``header`` (what its commitment covers),
``statement`` and ``collection_statement`` (what a holder signs about a path or a private series).
"""
