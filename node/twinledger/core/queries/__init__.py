"""Pure functions that answer questions about twins from what the caller has read.

``trace`` follows relationships through two callables, which return those out of and into one twin,
so a query about a small neighbourhood never loads the whole graph. ``rebuilding`` computes a twin
as it was from its updates, which ``updates`` reads from a block. ``approval_parties`` finds whose
signatures operations need, and ``approval_outlook`` whom an approval waits for. ``twin_rules``
foresees which rules bind a twin, and ``handing_over`` which twins change hands. Nothing here opens
a store or enforces access rights.
"""
