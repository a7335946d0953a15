"""Typed twins: the bases of the classes that `model generate` writes, and `ledger.typed`.

Generated files import the names below, so those are public. Nothing here checks a written value: a
type checker does that before the program runs, and the ledger afterwards.

Read in this order: ``values`` (between Python's types and the ledger's), ``parts`` (properties,
telemetry, commands and relationships), ``model_checks`` (whether a class is for a twin), ``calls``
(`ledger.typed`). ``dtdl/python_source`` writes the classes.
"""

from twinledger.client.typed.parts import (
    BareCommandType,
    CommandType,
    Properties,
    RelationshipType,
    TelemetryType,
    TypedOutcome,
    TypedTwin,
    by_path,
)
from twinledger.client.typed.values import Fields

__all__ = [
    "BareCommandType",
    "CommandType",
    "Fields",
    "Properties",
    "RelationshipType",
    "TelemetryType",
    "TypedOutcome",
    "TypedTwin",
    "by_path",
]
