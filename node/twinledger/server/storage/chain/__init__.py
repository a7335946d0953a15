"""The chain on disk: headers, receipts, the agreed state, its Merkle trees and its indexes.

All of it is derived from the log, so no block waits for a sync. It does not execute blocks; it
stores the results. State kinds and their indexes come from ``twins.state_kinds``.

Read in this order: ``records`` (the layout), ``reader`` and ``trees`` (reading), ``store``
(applying blocks, pruning), ``caches`` and ``id_filter`` (reads from memory), ``holes`` (blocks lost
in a power cut), ``changed_records`` (for mirrors), ``past`` (earlier heights), ``proofs``,
``set_changes`` (the changes of the witness set) and ``record_names`` (descriptions of records, for
audits).
"""
