"""A node's data on disk: the log, the chain with its state, and the folder around them.

Two guarantees: a crash or power cut loses nothing that was acknowledged, and data that the disk
lost or changed is detected before the node acts on it. Log and chain are separate LevelDB stores.
The log is synced before anything is acknowledged. No block of the chain waits for a sync, because
the chain is derived from the log and can be replayed from it.

This package never makes decisions, retries a failed write, repairs damage by guessing, uses the
network, or waits. Every problem is a LedgerError (DATA_DAMAGED, DATA_IN_USE, FORMAT_UNKNOWN) or a
StorageFailure, with a sentence for the operator, and stops the node. Only after OutOfFiles may a
call be repeated.

Read in this order; each folder imports only those before it: ``disk`` (LevelDB, files, errors),
``log`` (the replicated log), ``chain`` (blocks, state, trees, indexes), ``heads`` (signed and
certified heads), ``snapshots`` (whole states, for other nodes) and ``folder`` (the data folder,
which opens all stores). ``content`` (private properties and files) stands apart: it lies outside
the data folder, and its faults stop nothing.
``docs/operations/storage.md`` describes it for operators.
"""
