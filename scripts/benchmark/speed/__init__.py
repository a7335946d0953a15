"""The speed of this ledger beside that of other systems.

Read in this order: main (the run), workloads, then catch_up, growth and overload, which need nodes
of their own; results (with the ratios), tables and plots. The modules preparing and reporting are
small subcommands.
"""
