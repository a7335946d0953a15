"""Episodes, the stretches in which a rule's condition held, and the alarms that follow from them.

Start with `scanner`, the pure function from readings to `pieces` (stretches and their figures). It
judges each moment with `conditions`. Then read `keeper`, which keeps the tables up to date, and
`service`, which runs it.

* Input: `sources` (what a rule reads of a twin), `readings`, `losses` (what cannot be read), and
  `news` with `shifts` (what blocks bring).
* Tracks, one for each rule and twin: `tracks`, `terms` and `roster` (which exist), `scans`,
  `splices`, `revisions`, `stores` (public and private tables) and `room` (each member's quota).
* Alarms: `alarm_rows`; `matches` with `claims`, `firings` and `lookups`; `renewals` with `figures`
  and `dating`; and `troubles`.
* What corrections have changed: `corrections`, `past` and `removals`.
* `checking` is for `mirror check`.
"""
