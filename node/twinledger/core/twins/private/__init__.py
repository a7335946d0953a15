"""Private series in the agreed state: who may read which period, and the roots of its samples.

The samples themselves are in files beside the chain (``core.segments``). The specification is
``docs/formats/protocol-3.md``.

Read in this order:

    bindings: the records that make a series private for a period.
    collections: all private samples with one owner, one list of readers and one retention.
    days: the segments and seals of a collection's day.
    keys: the numbers that stand for series in a segment.
    changing: writes these records.
    terms: a twin's rights and model at an earlier height.
    defaults: the readers for the series of all twins of a model.
    legs: the reader `custodian`, who changes with each hand-over.
    contracts, notices: the rules that read a series, and the series that they have reported.
    retention, names: how long samples are kept, and which names are private on other twins.
"""
