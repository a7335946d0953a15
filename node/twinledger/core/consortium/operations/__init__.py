"""The operations on the consortium itself: identities, proposals, nodes and evidence.

Each family's module holds everything about its operations: the typed value, the checks that need no
state, the effect, and at its end ``KINDS``, which ties them to the protobuf messages. Nothing here
does I/O, reads a clock or knows twins.

Read in this order: ``kind`` (how an operation is defined, also for twins), ``context`` (who applies
it, and where), ``identities``, ``governance`` (decisions of all members), ``nodes`` (changes that a
member makes alone) and ``evidence``. The registry of all kinds is ``twins.operations.registry``.
"""
