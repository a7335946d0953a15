"""Alarms as people see them: episodes with their firings, and the events that have no episode.

Start with `queries`, which lists alarms and returns the records of `answers`. It uses:

* `listings` (the three tables that have alarms), `access` (who may learn what) and `coverage` (what
  a list may lack);
* `descriptions` (turns a row into an answer), with `correctors` and `sentences`.

Further queries:

* `conditions` (what needs attention about a twin), with `marks`, `silences` and `work_orders`;
* `exposure` with `exposure_sums` (the time out of range), and `silent_twins` (of a fleet);
* `offered_alarms` (of twins that change hands) and `backdrops` (the background of a chart).
"""
