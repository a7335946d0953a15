"""Approvals: operations that wait on the ledger until other identities agree to them.

Read in this order: ``approvals`` (`ledger.approvals`), ``asker`` (the checks before asking) and
``reading`` (lists and records, proven or not). ``conditions`` keeps a receiver from accepting
alarms unseen, and ``kept_policy`` warns a buyer.
"""
