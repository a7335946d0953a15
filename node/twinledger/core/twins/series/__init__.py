"""The totals and corrections of a series, which are all that the state keeps of its samples.

Samples themselves stay in their blocks. The operations are in ``twins.operations``.

Read in this order:

    totals: the totals of an hour, a day and a month.
    adding: adds samples to them.
    range_totals: sums them over a period.
    corrections: replaced and withdrawn samples.
    recounts, rollup: the totals of a corrected hour, and then of its day, month and neighbours.
    recordings: repeats the writes of samples, for a mirror.
"""
