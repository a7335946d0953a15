"""The Merkle trees and their proofs. Storage is passed in as a reader; nothing here does I/O.

Read in this order: ``merkle`` (the hashes of RFC 9162), ``history_tree`` and ``history_proof`` (the
append-only tree of block headers), then ``state_tree_page``, ``state_tree``, ``state_prover`` and
``state_proof`` (the sparse tree of the state, and of each twin). ``signed_group`` is the small
tree with which one signature covers many transactions. ``subtrees`` serves a mirror's stored tree.
"""
