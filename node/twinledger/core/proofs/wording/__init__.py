"""Says in plain sentences what a verified proof means, for a reader who knows no cryptography.

A sentence says only what the bundle proves. Names and values are chosen by whoever signs a
transaction, so they enter a sentence only through ``phrases``.

The sentences are in the folder ``sentences``, which the TypeScript verifier uses too: see
docs/architecture/sentences.md. Then read ``templates`` (which parses them), ``catalogue`` (which
fills them in), ``functions`` and ``phrases`` (what they can call), and ``shapes`` (their data).
``summaries``, ``entries`` and ``overviews`` choose what is said of a claim. ``proposals``,
``clauses``, ``units`` and ``catalogue.describe`` also serve the rest of the program.
"""
