"""Queries about values over time.

Start with `samples` (one twin's values and charts).

* Other queries: `totals` (the ledger's own sums), `ranking` with `held_ranking` and `unranked`
  (many twins), `plots` (what a picture needs), `past_values` (a whole twin at one version), `live`
  (new private samples) and `recorded_hours` (what a correction must present).
* They share `units`, `arrivals`, and `corrections` with `corrected_causes`.
"""
