"""The totals and corrections of a series, which are all that the state keeps of its samples.

Samples themselves stay in their blocks. The operations are in ``twins.operations``.

Read in this order: ``totals`` (by hour, day and month), ``adding`` (what a sample does to them),
``range_totals`` (their sums), ``corrections`` (replaced and withdrawn samples), ``recounts`` (the
totals of an hour after them) and ``rollup`` (its day, its month and its neighbours).
``recordings`` repeats the writes of samples for a mirror.
"""
