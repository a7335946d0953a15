"""Queries about values over time.

Read in this order: `samples` (one twin's values), `totals` (the ledger's own sums), `ranking` (many
twins) with `unranked`, and `plots` (what a picture needs). They share `units`, `arrivals` and
`corrections`. `past_values` gives a whole twin at one version, and `live` new private samples.
"""
