"""EPCIS 2.0 as plain JSON. No JSON-LD context is ever fetched. Nothing here reads the ledger.

Read in this order: ``reading`` (documents), ``events`` (one event, checked), ``identifiers`` (the
twin of an EPC), ``facts`` (the state that events give a twin), ``sensors`` (their readings), and
``event_log`` (how the ledger keeps events whole).
"""
