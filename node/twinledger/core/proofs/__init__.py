"""Proof bundles: one file that proves a claim about the ledger to anyone, offline.

This package writes bundles and verifies them with public keys alone. It needs only the base
dependencies, so an auditor installs no server.

It never does I/O, reads a clock, or trusts a part of a file that it has not checked. For any input
bytes, ``verify`` either raises a LedgerError or returns the proven result.

Read in this order:

    verify: the entry point.
    claims, bundle: the kinds of claims, and the file format.
    checking/: the individual checks.
    wording/: the result in plain sentences.
    traces, approvals, erasures: files that are made of several bundles.
    excursions/: evidence for an alarm.
    light_client: follows the ledger from head to head.
    building/: makes bundles from a node's chain.
    visibility: decides what may be proven to whom.

Building and checking share:

    block_paths: inclusion paths in a block's trees.
    signed_transactions: the authors and signatures of transactions in a bundle.
    clauses: the part of the language of rules that every verifier evaluates.
    series/: the parts of a proof of a private series.
"""
