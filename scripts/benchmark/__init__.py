"""The benchmarks behind scripts/bench; docs/benchmarks.md says how to run them.

Nothing here is a test: it measures and prints, and never fails on a figure. It is not part of the
installed package.

Read in this order: load (closed and open loops), measuring (one run, with machine and profiles),
systems (this ledger, etcd and CometBFT), speed (their comparison), ledgers (large and aged ones),
targets (this ledger beside an earlier commit), plant (many series). The other folders are
independent: cluster, hostile, mirror and parts. Tests use chain and links, too.
"""

from scripts.benchmark.flat_layout import import_flat_commit

import_flat_commit()
