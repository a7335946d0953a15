"""Imports EPCIS events: into the member's log, as facts and readings of twins, and as hand-overs.

Read in this order: ``steps`` (the order of the work), ``log`` (which events count), ``things``
(what the ledger has of their twins), ``effects`` (changes of properties and relationships),
``outcomes`` (the state that facts give), ``vouching`` (whose facts count), ``samples`` (facts and
readings), ``withdrawals`` (error declarations), ``secrecy`` (what the log may show), ``parties``,
``packing``, ``shipments``.
"""
