"""Version 8: the tables, columns and views for the records and operations of protocol 2.

A mirror of version 7 stops at the first block of protocol 2, so there is little to fill in.
"""

from sqlalchemy import Connection

from twinledger.mirror.database.migrations import additions, v8_access, v8_approvals, v8_corrections


def migrate(connection: Connection) -> None:
    """Runs the steps. None of them reads or rewrites a history table."""
    with additions.requiring_valid_views(connection):
        v8_access.add_fleet_rules(connection)
        v8_approvals.add_approvals(connection)
        v8_approvals.add_relationship_properties(connection)
        v8_corrections.add_corrections(connection)
