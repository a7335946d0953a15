"""Finds the rules that are due, and triggers them with the mirror's own identity.

Time never acts by itself on the ledger, so every mirror does this, and no single member can
suppress an alarm. The ledger checks each trigger, so a wrong one has no effect.

Read in this order: `outlook` (when one twin's rules are due, by the ledger's own code on `state`,
with `deadlines`), `schedule` (that for all twins, in a `fair_queue`), `finding` (keeps it up to
date with the database), and `sending` (the loop).
"""
