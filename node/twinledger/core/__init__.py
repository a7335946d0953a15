"""What a ledger is, as pure functions and values: no I/O, clock, randomness or threads.

Nodes, mirrors and clients all run this code, and so reach the same results.

Read in this order; each folder imports only those before it:

* ``ledger``: values, transactions, blocks, Merkle trees, errors and JSON.
* ``consortium``: members, identities, governance and witnesses.
* ``twins``: twins' records and operations, rights, models, totals and rules.
* ``segments``: the files, trees and checks of private samples.
* ``execution``: the function from a state and a block to writes, receipts and a header.
* ``proofs``: building, checking and describing proofs.
* ``queries`` and ``predictions``: answers from what a caller has read.
* ``inputs``: numbers, times and units in text, and the fitting of a value to a model.
"""
