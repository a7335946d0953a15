"""The Python SDK: submit transactions, read twins and blocks, watch what happens.

What it is for: one call for each thing a client does, to any node, with a typed error when it
fails and a receipt when it succeeds. Lost connections, busy nodes and changes of leader are dealt
with inside: the same signed bytes go to the next node until the deadline.
What it never does: decide anything about the ledger, sign twice for one call, raise an error of
gRPC's, or import a server's parts.

Read in this order: ``ledger`` (the face), ``identity``, ``operations``,
``ledger_time`` and ``transactions`` (what is sent), ``receipts``, ``twin_records`` and
``chain_records`` (what comes back), ``failures`` (what goes wrong), ``nodes``, ``attempts``,
``seen`` and ``session`` (how one request survives), ``proofs`` (asking for proofs, and verifying
them), ``light``, ``head_file`` and ``truncation`` (the newest certified head), ``proven_records``,
``verified_reads`` and ``verified_streams`` (reads that are proven), ``plain_reads`` (reads at a
node's word), ``connecting``, ``twins``, ``identities``, ``access_records`` and ``access``,
``operating`` (one node and its operator), ``window`` and ``pipeline`` (many at once), ``following``
(streams), ``loop_thread``, ``synchronous_twins``, ``synchronous_access``, ``synchronous_operating``
and ``synchronous`` (the blocking twin), then ``wire``.
``profile`` says whom to trust, ``channels`` opens every connection, ``certificates`` names what is
pinned, ``diagnosis`` tells why none is had.

The public names are listed once, in ``__init__.pyi``. Each is imported on first use, because a node
and most commands need few of them and every import costs start-up time.
"""

import ast
from importlib import import_module
from pathlib import Path
from typing import Any, Final

_MODULE_OF: Final = {
    alias.name: statement.module
    for statement in ast.parse(Path(__file__).with_suffix(".pyi").read_bytes()).body
    if isinstance(statement, ast.ImportFrom) and statement.module
    for alias in statement.names
}

__all__ = sorted(_MODULE_OF)  # noqa: PLE0605 - type checkers read the stub instead


def __getattr__(name: str) -> Any:
    """Imports a public name on first use."""
    module = _MODULE_OF.get(name)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    if module == __name__:
        return import_module(f".{name}", __name__)
    globals()[name] = getattr(import_module(module), name)
    return globals()[name]
