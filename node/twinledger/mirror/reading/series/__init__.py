"""Queries about values over time.

Read in this order: `samples` (one twin's values), `totals` (the ledger's own sums), `ranking` (many
twins) and `plots` (what a picture needs), with `units`, `arrivals` and `corrections`, which they
share. `past_values` gives a whole twin at one version.
"""
