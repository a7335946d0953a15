"""Reads FHIR R4 Patient, Device and Observation resources. Nothing here needs a ledger.

Read in this order: ``reading`` (bundles and NDJSON), ``resources`` (one resource, and its names),
``results`` (the numbers of an Observation), ``versions`` (which of two is newer), ``sensitive``
(security labels and narratives), ``elements`` and ``json_text``. No cause or error quotes a value
of a resource, other than a label's code, since any value may be personal.
"""
