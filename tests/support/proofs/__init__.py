"""Chains to prove things about, and bundles made from them.

Start with ``world``. ``cases`` has a bundle of every kind, ``histories`` grows and forks chains,
``stored_ledger`` proves from real stores, and ``verdicts`` asks both verifiers.
"""
