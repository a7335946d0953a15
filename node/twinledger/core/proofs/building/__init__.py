"""Builds proof bundles from a node's chain and certificates.

It never touches a database itself, and nothing that verifies a bundle imports it.

Read in this order: ``sources`` (the interfaces that it reads from), ``builder`` (the bundle, and
claims about heads and twins), ``change_paths`` (which changes of the witnesses a bundle includes),
``histories`` (passports and receipts), ``reads`` (the claims behind proven reads),
``series`` and ``false_seals`` (private series),
``permitted_claims`` (those that a caller may have).
"""
