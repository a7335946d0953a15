"""Certifies the ledger's heads on a running node: the I/O around ``consortium.heads``.

It never delays ordering or execution, and never trusts a peer's answer without checking it.

Read in this order: ``heads`` (signs, sends, checks and stores), ``pauses`` (how often it signs),
``restoring`` (its state after a start), ``queries`` (requests to other nodes), ``warnings``
(sentences for the operator), ``divergence`` and ``state_difference`` (the diagnosis when this
node's head is not the certified one).
"""
