"""Reads FHIR R4 Patient, Device and Observation resources. Nothing here needs a ledger.

Read in this order: ``reading`` (bundles and NDJSON), ``resources`` (one resource, and its names),
``results`` (the numbers of an Observation), ``versions`` (which of two is newer), ``elements`` and
``json_text``. No cause or error quotes a value of a resource, since any value may be personal.
"""
