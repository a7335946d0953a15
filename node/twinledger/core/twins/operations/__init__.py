"""The operations on twins, and the registry of all kinds of operations.

Each family's module holds everything about its operations: the typed value, the checks that need no
state, the effect, who may see it, and at its end ``KINDS``, which ties them to the protobuf
messages. Nothing here does I/O, reads a clock or imports execution, so the SDK and the verifier can
use the registry too.

Read in this order: ``kind`` (what a kind must define, beyond ``consortium.operations.kind``),
``guard`` (the checks before a change), ``lifecycle`` (create, update, retire), ``relationships``,
``policy`` (rules, sign-offs, transfer), ``fleets``, ``telemetry`` (record), ``corrections``,
``models`` (registering one), ``migration``, ``commands``, ``events``, ``rules`` (those that act by
themselves), ``parsed``, ``exposure`` (plain values that are meant for private paths),
``series_exposure``, ``private_series``, ``segments``, ``custody``, ``approvals`` and ``registry``.
"""
