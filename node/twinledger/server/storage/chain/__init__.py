"""The chain on disk: headers, receipts, the agreed state, its Merkle trees and its indexes.

All of it is derived from the log, so no block waits for a sync. It does not execute blocks; it
stores the results. The kinds of state and their indexes come from ``core.twins.state_kinds``.

Read in this order:

    store: applies executed blocks, and prunes old ones.
    records: the layout of keys and values.
    reader, trees: read blocks, the state and the pages of its trees.
    caches, id_filter: answer the most frequent reads from memory.
    holes: detects blocks that a power cut has lost.
    past: reads earlier heights.
    proofs, set_changes: the proofs, and the changes of the witness set.
    changed_records: the records that blocks changed, for mirrors.
    record_names: describes records, for audits.
"""
