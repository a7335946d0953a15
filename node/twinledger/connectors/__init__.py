"""Connectors between the protocols of a plant and the ledger.

A connector turns what it receives into readings and puts them into an `Outbox`, which gets each
into the ledger once. docs/connectors/own.md shows how to write one.

Read in this order: ``readings`` and ``unusable`` (what is put), ``outbox`` (the public face),
``store`` (its file), ``set_aside`` (what an operator does with what is not recorded),
``delivery`` (from the file to the ledger), ``backlog`` (which rows a round takes), ``turns`` (what
is sent first), ``screening`` (what is not sent), ``history`` (what became of a stored transaction)
and ``problems`` (each is reported once); beside them ``fitting`` and ``metrics``.

``plugin`` is the interface of the connectors that `twinledger connect` runs, with ``inspection``.
One without an outbox still shares ``courier`` (how rows are sent) and ``mapping/`` (how payloads
are read).
"""

from twinledger.connectors.outbox import Outbox
from twinledger.connectors.problems import Problem, Problems
from twinledger.connectors.readings import Answer, Kind, Reading
from twinledger.connectors.set_aside import (
    Rejection,
    discard_set_aside,
    read_rejections,
    read_set_aside,
    request_retry,
)
from twinledger.connectors.store import Status, read_status
from twinledger.connectors.unusable import Unusable

__all__ = [
    "Answer",
    "Kind",
    "Outbox",
    "Problem",
    "Problems",
    "Reading",
    "Rejection",
    "Status",
    "Unusable",
    "discard_set_aside",
    "read_rejections",
    "read_set_aside",
    "read_status",
    "request_retry",
]
