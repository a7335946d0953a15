"""Keeps what users have added to a table that a migration replaces, or refuses the migration.

PostgreSQL binds views and rights to the table itself. SQLite knows a table only by its name, and
notices a broken view or foreign key only when that is used.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, exc, text

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.database.migrations.statements import is_sqlite, run

_DETAIL_LENGTH_MAX: Final = 1_000
_HAS_DEPENDENTS: Final = "2BP01"
_LOST_WITH_A_TABLE: Final = """
    SELECT 'the trigger ' || tgname FROM pg_trigger
        WHERE tgrelid = to_regclass(:name) AND NOT tgisinternal
    UNION ALL SELECT 'the rule ' || rulename FROM pg_rewrite WHERE ev_class = to_regclass(:name)
    UNION ALL SELECT 'row-level security' FROM pg_class
        WHERE oid = to_regclass(:name) AND relrowsecurity
    UNION ALL SELECT 'the publication ' || pubname FROM pg_publication_tables
        WHERE schemaname = current_schema() AND tablename = :name"""
_LOST_WITH_A_SQLITE_TABLE: Final = """
    SELECT 'the trigger ' || name FROM sqlite_master
        WHERE type = 'trigger' AND lower(tbl_name) = :name
    UNION SELECT 'the foreign key of ' || name FROM sqlite_master, pragma_foreign_key_list(name)
        WHERE type = 'table' AND lower("table") = :name"""
_VIEWS_ON: Final = """
    SELECT DISTINCT v.oid::regclass::text, pg_get_viewdef(v.oid), array_to_string(reloptions, ', ')
    FROM pg_depend JOIN pg_rewrite r ON classid = 'pg_rewrite'::regclass AND r.oid = objid
    JOIN pg_class v ON v.oid = ev_class AND relkind = 'v'
    WHERE refclassid = 'pg_class'::regclass AND refobjid = to_regclass(:name)"""
_ROLE: Final = "CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END"
_GRANTS: Final = f"""
    SELECT {_ROLE} AS role, privilege_type, is_grantable, NULL AS "column"
    FROM pg_class, aclexplode(relacl) WHERE oid = to_regclass(:name) AND grantee != relowner
    UNION ALL SELECT {_ROLE}, privilege_type, is_grantable, quote_ident(attname)
    FROM pg_attribute, aclexplode(attacl) WHERE attrelid = to_regclass(:name)"""  # noqa: S608


class DependentView(NamedTuple):
    """A view of PostgreSQL as SQL text."""

    name: str
    query: str
    options: str | None


def require_unused(connection: Connection, *names: str) -> None:
    """Raises DATABASE_MIGRATION_BLOCKED if a table, view or index has one of these names."""
    query = "SELECT 1 WHERE to_regclass(quote_ident(current_schema()) || '.' || :name) IS NOT NULL"
    if is_sqlite(connection):
        query = "SELECT 1 FROM sqlite_master WHERE lower(name) = :name"
    for name in names:
        if _rows(connection, query, name):
            raise _blocked(f"the mirror needs the name {name}")


def require_replaceable(connection: Connection, table: str, base: str) -> None:
    """Raises DATABASE_MIGRATION_BLOCKED if a table has what its view of `base` cannot have."""
    query = _LOST_WITH_A_SQLITE_TABLE if is_sqlite(connection) else _LOST_WITH_A_TABLE
    if lost := [description for (description,) in _rows(connection, query, table)]:
        advice = f"afterwards use the table {base} in its place"
        raise _blocked(f"{table} becomes a view, which cannot keep {', '.join(lost)}; {advice}")


@contextmanager
def requiring_valid_views(connection: Connection) -> Iterator[None]:
    """Raises DATABASE_MIGRATION_BLOCKED if the columns that a block adds break a view.

    SQLite expands a view's ``*`` at each use, and PostgreSQL only once.
    """
    valid = _valid_sqlite_views(connection)
    yield
    if broken := sorted(valid - _valid_sqlite_views(connection)):
        names = ", ".join(f"the view {name}" for name in broken)
        raise _blocked(f"new columns would break {names}; name the columns in place of *")


@contextmanager
def in_tablespace_of(connection: Connection, table: str) -> Iterator[None]:
    """Puts the tables and indexes that a block creates on the disk that a table was moved to."""
    query = """SELECT set_config('default_tablespace', spcname, true) FROM pg_tablespace
        WHERE oid = (SELECT reltablespace FROM pg_class WHERE oid = to_regclass(:name))"""
    is_moved = not is_sqlite(connection) and _rows(connection, query, table)
    yield
    if is_moved:
        run(connection, "SET LOCAL default_tablespace TO DEFAULT")


def indexes_on(connection: Connection, table: str) -> list[str]:
    """Returns the statements that create a table's indexes, without that of its key."""
    query = """SELECT pg_get_indexdef(indexrelid) FROM pg_index
        WHERE indrelid = to_regclass(:name) AND NOT indisprimary ORDER BY indexrelid"""
    if is_sqlite(connection):
        query = """SELECT sql FROM sqlite_master
            WHERE type = 'index' AND lower(tbl_name) = :name AND sql IS NOT NULL"""
    return [statement for (statement,) in _rows(connection, query, table)]


def views_on(connection: Connection, table: str) -> list[DependentView]:
    """Returns PostgreSQL's views that read a table directly."""
    return [DependentView(*row) for row in _rows(connection, _VIEWS_ON, table)]


def rebind(connection: Connection, views: Sequence[DependentView], old: str, name: str) -> None:
    """Binds views to what has a table's name now, after the table was renamed to `old`.

    Raises:
        LedgerError: DATABASE_MIGRATION_BLOCKED if anything still depends on the table, such as a
            materialized view or another role's view.
    """
    for view in views:
        options = f"WITH ({view.options})" if view.options else ""
        # One that is refused still depends on the table, and is reported with the others below.
        with suppress(exc.ProgrammingError, exc.NotSupportedError), connection.begin_nested():
            run(connection, f"CREATE OR REPLACE VIEW {view.name} {options} AS {view.query}")
    try:
        with connection.begin_nested() as trial:
            run(connection, f"DROP TABLE {old}")
            trial.rollback()
    except exc.DBAPIError as error:
        cause: Any = error.orig
        if cause.sqlstate != _HAS_DEPENDENTS:
            raise
        dependents = cause.diag.message_detail.replace(old, name).replace("\n", "; ")
        raise _blocked(f"{name} becomes a view, and these cannot follow: {dependents}") from None


def copy_rights(connection: Connection, source: str, target: str) -> None:
    """Gives a new table or view the owner and exactly the grants of another one.

    Default privileges do not count: they may give a role what was taken from it on the source.
    """
    if is_sqlite(connection):
        return
    owners = "SELECT relowner::regrole::text FROM pg_class WHERE oid = to_regclass(:name)"
    ((owner,),) = _rows(connection, owners, source)
    run(connection, f"ALTER TABLE {target} OWNER TO {owner}")
    for role in {grant.role for grant in _rows(connection, _GRANTS, target)}:
        run(connection, f"REVOKE ALL ON {target} FROM {role}")
    names = "SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = to_regclass(:name)"
    columns = {None, *(column for (column,) in _rows(connection, names, target))}
    for role, privilege, is_grantable, column in _rows(connection, _GRANTS, source):
        if column in columns:
            what = f"{privilege} ({column})" if column else privilege
            option = "WITH GRANT OPTION" if is_grantable else ""
            run(connection, f"GRANT {what} ON {target} TO {role} {option}")


def inherit_rights(connection: Connection, sources_by_name: Mapping[str, Sequence[str]]) -> None:
    """Gives new tables and views the rights of their first source, for readers of all sources."""
    if not is_sqlite(connection):
        for name, sources in sources_by_name.items():
            copy_rights(connection, sources[0], name)
            _keep_readers_of(connection, sources, name)


def grant_column(connection: Connection, table: str, column: str, sources: Sequence[str]) -> None:
    """Lets each role that may read any part of the relations `sources` read one more column."""
    if not is_sqlite(connection):
        grants = (grant for source in sources for grant in _rows(connection, _GRANTS, source))
        for role in {grant.role for grant in grants if grant.privilege_type == "SELECT"}:
            run(connection, f"GRANT SELECT ({column}) ON {table} TO {role}")


def _keep_readers_of(connection: Connection, sources: Sequence[str], target: str) -> None:
    """Revokes a new table or view from each role that may not read all its sources in full."""
    secured = "SELECT 1 FROM pg_class WHERE oid = to_regclass(:name) AND relrowsecurity"
    for source in sources:
        grants = [] if _rows(connection, secured, source) else _rows(connection, _GRANTS, source)
        readers = {g.role for g in grants if g.privilege_type == "SELECT" and not g.column}
        for role in {grant.role for grant in _rows(connection, _GRANTS, target)} - readers:
            run(connection, f"REVOKE ALL ON {target} FROM {role}")


def _valid_sqlite_views(connection: Connection) -> set[str]:
    valid = set[str]()
    if is_sqlite(connection):
        quote = connection.dialect.identifier_preparer.quote_identifier
        for name in connection.scalars(text("SELECT name FROM sqlite_master WHERE type = 'view'")):
            with suppress(exc.OperationalError):
                connection.exec_driver_sql(f"SELECT * FROM {quote(name)} LIMIT 0").close()  # noqa: S608
                valid.add(name)
    return valid


def _rows(connection: Connection, query: str, name: str) -> Sequence[Any]:
    return connection.execute(text(query), {"name": name}).all()


def _blocked(detail: str) -> LedgerError:
    return LedgerError(Code.DATABASE_MIGRATION_BLOCKED, printable(detail, _DETAIL_LENGTH_MAX))
