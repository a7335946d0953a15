"""The checks that ``proofs.verify`` runs on the parts of a bundle.

A check never returns a verdict as a bool: it raises a LedgerError, or returns what it has proven.
Bytes that are covered by a hash are interpreted only after that hash has been checked.

Read in this order: ``trust`` (from the anchor to the certified head), ``recovery`` (the same across
epochs), ``result`` (what a successful check returns), then the checks of the claims: ``twins``,
``history``, ``transactions`` and ``reads``. ``leaves`` turns proven data into JSON
and text. Private series have ``series``, ``several_series`` and ``false_seals``.
"""
