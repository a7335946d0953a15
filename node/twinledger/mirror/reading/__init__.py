"""Answers queries from the tables, as one identity may see them.

A query is a plain function of a `View`; `Mirror.ask` runs it in a thread. A value that is hidden
from the reader counts as absent everywhere: in filters, orders, cursors, counts, menus and charts.

Start with `view` and `mirror`, and then read one query, such as `twins`.

* Shared by all queries: `answers`, `paging`, `concurrency_limiter` and `hidden_parameters`.
* Which twins a query is about: `filtering`, `models`, `short_names`, and `warnings` with
  `operand_checks`.
* About twins: `twins` with `details` and `path_values`, `history` with `incoming`, `custody` and
  `facets`. `contents` also needs the node, for private values and files.
* About the ledger: `chain`, `consortium`, `overview` and `rules`.
* About values over time: `series`. `holding` cuts a period by who had a twin, and `fetched_samples`
  joins samples from the lake with stored ones.
* `sql` has the parts from which the queries are built; `sql.private` adds private samples.
"""
