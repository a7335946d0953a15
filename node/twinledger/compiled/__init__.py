"""Runs the hottest modules as machine code, if that was compiled from exactly these sources.

``building`` compiles the modules in ``MODULES`` with mypyc into one library in this folder, whose
name holds a hash of the sources and of Python's version. Importing this package computes that hash
again, and makes Python take those modules from the library of that name. If there is none they are
interpreted, so nothing stale can run. Every package with a compiled module imports this one first.

Read ``modules`` (what is compiled), ``loading``, ``building``, then ``declarations`` and
``hashing``. How to write for the compiler is in ``docs/architecture/extending.md``.
"""

from typing import Final

from twinledger.compiled.loading import load

FORM: Final = load()
"""``compiled``, or ``interpreted`` with the reason in brackets."""


def offer_interpreter_lock() -> None:
    """Lets a waiting thread run. Compiled code calls this in every loop that can be long.

    Python hands over its lock only in interpreted code, and this module is never compiled: entering
    the function is all it takes.
    """
