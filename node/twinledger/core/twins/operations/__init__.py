"""The operations on twins, and the registry of all kinds of operations.

Each family's module holds everything about its operations: the typed value, the checks that need no
state, the effect, who may see it, and at its end ``KINDS``, which ties them to the protobuf
messages. Nothing here does I/O, reads a clock or imports execution, so the SDK and the verifier can
use the registry too.

Read in this order:

    registry, parsed: find an operation's kind, and hold the parsed operation.
    kind: what a kind must define, beyond ``consortium.operations.kind``.
    guard: the checks before a change.

The families:

    lifecycle: create, update and retire a twin.
    relationships: relate and unrelate twins.
    policy, fleets: access rules, sign-offs and transfers.
    telemetry, corrections: record samples, and correct them.
    models, migration: register a model, and move a twin to another one.
    commands, events: requests to devices, and what devices raise.
    content: private values and files.
    private_series, segments: the readers of private series, and the roots of their samples.
    custody, rules, approvals: hand-overs, rules that act by themselves, and approvals.

The checks that keep private data out of blocks:

    exposure, series_exposure, share_exposure: find what a transaction would publish or share.
"""
