"""The Python SDK: submit transactions, read twins and blocks, watch updates.

Each thing that a client does is one call, to any node, which returns a record or raises a typed
error. Lost connections, busy nodes and changes of leader are handled inside: the same signed bytes
go to the next node until the deadline. The SDK never decides anything about the ledger, signs again
only what has had no effect, never raises a gRPC error, and never imports the server.

Read in this order:

* ``ledger``, the connected client, with ``twins``, ``models``, ``rules``, ``identities``,
  ``access`` and ``operated_node``; ``connecting`` opens it; ``commands`` waits for requests and
  answers; ``rule_rights`` compares a rule with policies.
* ``operations`` and ``proofs`` build the operations to submit and the questions to prove; ``wire``
  builds their values and requests, and ``samples`` their batches. ``typed_times`` reads times,
  and ``local_time`` cuts them by a zone's calendar.
* ``records/``: the results that calls return.
* ``connection/``: nodes, retries and errors.
* ``sending/`` and ``reading/``, which build on those two and do not import each other.
* ``content/``: private properties and files, which go to and come from their holders only.
* ``writing/``: warnings of late and repeated values; objects and enums in the ledger's form.
* ``typed/``: twins as the classes that were generated from their models.
* ``correcting/``: replaces and withdraws samples.
* ``governing/``: the checks before a proposal or a vote.
* ``rule_warnings/``: what a transaction would do to the rules in force.
* ``rehearsing/``: what the rules would do about an import or old samples.
* ``blocking/``: the blocking client, generated from the asynchronous one.
* ``former_names``: what programs used before 1.0.0.

The public names are listed once, in ``__init__.pyi``. Each is imported on first use, because a node
and most commands need few of them and every import costs start-up time.
"""

import ast
from importlib import import_module
from pathlib import Path
from typing import Any, Final

former_names = import_module(".former_names", __name__)
AccessRule = former_names.AccessRule

_MODULE_OF: Final = {
    alias.name: statement.module
    for statement in ast.parse(Path(__file__).with_suffix(".pyi").read_bytes()).body
    if isinstance(statement, ast.ImportFrom) and statement.module
    for alias in statement.names
}

__all__ = sorted(_MODULE_OF)  # noqa: PLE0605 - type checkers read the stub instead


def __getattr__(name: str) -> Any:
    """Imports a public name on first use."""
    present = former_names.RENAMED.get(name, name)
    module = _MODULE_OF.get(present)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    if module == __name__:
        globals()[name] = import_module(f".{name}", __name__)
    else:
        globals()[name] = getattr(import_module(module), present)
    former_names.attach()
    return globals()[name]
