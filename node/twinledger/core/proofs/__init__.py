"""Proof bundles: one file that proves a claim about the ledger to anyone, offline.

This package writes bundles and verifies them with public keys alone. It needs only the base
dependencies, so an auditor installs no server.

It never does I/O, reads a clock, or trusts a part of a file that it has not checked. For any input
bytes, ``verify`` either raises a LedgerError or returns the proven result.

Read in this order: ``claims`` (the kinds of claims and their fields), ``bundle`` (the file format),
``verify`` (the entry point), ``traces`` and ``approvals`` (files of many bundles),
``checking/`` (the individual checks), ``excursions/`` (evidence for an alarm), ``wording/`` (the
result in plain sentences), ``light_client`` (following the ledger from head to head), ``building/``
(making bundles from a node's chain), ``visibility`` (what may be proven to whom). They share
``block_paths``, ``signed_transactions``, ``clauses`` and ``series/`` (private series).
"""
