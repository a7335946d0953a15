"""Answers queries from the tables, as one identity may see them.

A query is a plain function of a `View`; `Mirror.ask` runs it in a thread. A value that is hidden
from the reader counts as absent everywhere: in filters, orders, cursors, counts, menus and charts.

Read in this order:

* the frame: `view` with `hidden_parameters`, `mirror` with `concurrency_limiter`, `answers` and
  `paging`;
* `models` and `filtering`: which twins a query is about; `warnings` with `operand_checks`;
* the queries: `twins` with `details` and `path_values`, `history`, `custody`, `facets`,
  `chain`, `consortium`, `overview`, and `rules`;
* `series`, the queries about values over time; `holding` cuts their period by who had a twin;
* `contents`, the one query that also needs the node: private values and files;
* `sql`, from which the queries about twins are built; `sql.private` adds private samples.
"""
