"""Certifies the ledger's heads on a running node: the I/O around ``core.consortium.heads``.

It never delays ordering or execution, and never trusts a peer's answer without checking it.

Read in this order:

    heads: signs, sends, checks and stores heads.
    restoring: rebuilds that state after a start.
    queries: asks other nodes for certificates and proofs.
    warnings: the sentences for the operator.
    divergence: finds the first difference when this node's head is not the certified one.
"""
