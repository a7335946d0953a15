"""The samples of private series, as writers, nodes, mirrors and verifiers handle them.

It is pure, and needs only the standard library, so that a node and an auditor install nothing for
it. The specification is ``docs/formats/segments.md``.

Read in this order: ``leaves`` (one hour of one series), ``tree`` (roots and excerpts), ``columns``
and ``pages`` (packing), ``files`` (writing, reading and erasing), ``judge`` (which leaves count),
``merging`` (seals and corrections). ``scans`` has the quick loops over columns that they share.
"""

import twinledger.compiled  # noqa: F401 - chooses the form of the modules in this package
