"""Imports EPCIS events: into the member's log, as facts and readings of twins, and as hand-overs.

Read in this order: ``steps`` (the order of the work), ``log`` (which events count), ``things``
(what the ledger has of their twins), ``effects`` (properties and relationships), ``samples``
(facts and readings), ``withdrawals`` (error declarations), ``vouching`` (which facts those may
restore), ``secrecy`` (what the log may show), ``parties``, ``packing``, ``shipments``.
"""
