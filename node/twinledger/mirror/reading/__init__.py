"""Answers questions from the tables, as one identity may see them.

A question is a plain function of a `View`; `Mirror.ask` runs it in a thread. A value that is hidden
from the reader counts as absent everywhere: in filters, orders, cursors, counts, menus and charts.

Read in this order:

* the frame: `view`, `mirror` with `turns`, `answers` and `paging`;
* `models` and `filtering`: which twins a question is about; `warnings` with `operand_checks`;
* the questions: `twins` with `details` and `path_values`, `history`, `menus`,
  `chain`, `consortium`, `overview`, and `rules`;
* `series`, the questions about values over time;
* `contents`, the one question that also needs the node: private values and files;
* `sql`, from which the questions about twins are built.
"""
