"""The benchmarks behind scripts/bench, chiefly this ledger and etcd under the same load.

Both are driven by the same closed loop from one process on one machine: a fixed number of 256-byte
writes in flight, and a new one as soon as one is answered. Nothing here is a test: it measures and
prints, and never fails on a figure. It is not part of the installed package.

Read in this order: load (the loop), etcd and ledger (the systems under load), main (with the
upper bound that signature checks set).
"""
