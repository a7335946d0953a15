"""Alarms as people see them: episodes with their firings, and the events that have no episode.

Read `answers` and `sentences`, `access` (who may learn what), `listings` (the three tables that
have alarms) and `descriptions` with `correctors` and `custodians` (a row becomes an answer), then
`queries` with `coverage` (what a list may lack) and `closing_times`. `exposure` with
`exposure_sums` adds up time out of range, and `work_orders` finds the other kind of open work.
`offered_alarms` has those of the twins that change hands, and `backdrops` what a chart shows behind
its readings.
`conditions` sums up what needs attention about a twin, with `marks` and `silences`.
`silent_twins` finds the silences of a fleet.
"""
