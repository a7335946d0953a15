"""Demonstrations on real input, which show what the ledger is for and count their own claims.

Each demonstration is a folder, starts its own local consortium, and ends with a table computed from
what the nodes serve. Its command, in ``cli/local``, exits 0 only if all claims hold. The
demonstrations use only the SDK and the devnet.

Read ``water`` first.
"""
