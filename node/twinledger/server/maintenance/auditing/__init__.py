"""Audits a stopped node's folder: derives all derived data again and compares it.

The audit tells the owner of a folder, copy or restored backup whether it follows from its own log
and genesis file to the byte, or where it first differs. The drill damages copies in every possible
way and shows that each damage is detected.

The audit never writes to the folder, trusts a record just because it is readable, stops at the
first fault, or loads a whole chain into memory.

Read in this order: ``findings`` (the report), ``replay`` (executing the log into a scratch chain),
``comparison`` and ``tolerance`` (two chains, record by record), ``heads`` (certificates),
``content`` (private properties and files), ``segments`` (private series), ``audit`` (the whole
procedure), then ``damage`` and ``drill``.
"""
