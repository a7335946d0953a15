"""Episodes, the stretches in which a rule's condition held, and the alarms that follow from them.

The pure function, in this order: `conditions` (one moment), `pieces` (stretches and their figures),
`scanner` (readings become pieces). Its input: `sources` (what a rule reads of a twin), `readings`.

Keeping them: `stores` (public and private tables), `tracks` (one rule and twin), `terms` and
`roster` (which tracks exist), `news` and `shifts` (what blocks bring), `scans`, `splices`,
`revisions` and `room` (each other member's quota).
Alarms: `alarm_rows`; `matches` with `claims`, `firings` and `lookups`; `renewals` with `figures`,
`dating` and `dead_times`; and `troubles`. What corrections have changed: `corrections`, `past`,
`removals`. All together: `keeper`, `service`. `checking` is for `mirror check`.
"""
