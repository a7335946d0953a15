"""Translates DTDL documents, versions 2 and 3, into the `Model` messages that the ledger registers.

It runs in clients only, so no JSON parser is part of consensus, and it does no I/O: it fetches no
context and no model. The rules that the ledger enforces itself are in `twins.models`, which the
last step calls.

Read in this order: ``parser`` (the entry point, `parse`), ``problems``, ``language``, ``units`` and
``extensions`` (the tables), ``elements`` and ``literals`` (from JSON to elements), ``structure``
(the rules between elements), ``messages`` (from elements to a `Model`), ``omissions`` (what is left
out on the way), ``writing`` (from a `Model` back to DTDL) and ``python_source`` (to Python
classes).
"""
