"""Migrates version 15 (release 1.2.0) to version 16.

The text of a rule now says `edition 1`, `label` and `protects nothing` where they hold. A text
without these words would give another rule if it were added again.
"""

from typing import Final

from sqlalchemy import Connection, text

from twinledger.core.twins.rules.records import VERSIONS
from twinledger.mirror.database.migrations import statements

_UPDATE: Final = "UPDATE rule_versions SET text = :text WHERE rule = :rule AND version = :version"


def migrate(connection: Connection) -> None:
    """Prints each version of a rule anew from its record."""
    for _, rows in statements.record_pages(connection, "rule_versions", VERSIONS):
        for rule, version, _kind, _scope, printed, *_ in rows:
            connection.execute(text(_UPDATE), {"rule": rule, "version": version, "text": printed})
