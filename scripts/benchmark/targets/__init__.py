"""The speed of the working tree beside that of a commit, judged by our targets.

Read in this order: rows (the targets), probes (the measurements behind them), sides (how a commit
is run), worker (the process in which it runs), main (the turns).
"""
