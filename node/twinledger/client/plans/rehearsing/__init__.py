"""Foresees what rules would do about a write, so that old samples command no machine unasked.

Protocol 2 runs a rule for last year's sample as for today's, and its command goes out now. Protocol
3 leaves most of that out, but not all. A node simulates only one transaction, so the client
rehearses all of a write with the ledger's decisions.

Read in this order: ``history_guard`` (the refusal), ``rehearsal`` (a write's transactions),
``casting`` (the twins and rules that it reads), ``stand_in`` (one twin under its rules), ``turns``
(its `when` rules after a transaction) and ``tally`` (the counts and their words).
"""
