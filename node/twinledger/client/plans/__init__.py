"""Turns the operations that a caller means into a `WritePlan`, and acts on plans.

    operations --Planner--> WritePlan(operations, findings) --Writer--> a receipt, or a simulation

A planner only reads, and needs no right to: what it cannot learn, the ledger decides. It remembers
what it has read, so a stream of fresh values that fit their model pays no round trip.

Read in this order: ``plan``, ``planner`` and ``writer``. The operations of a plan come from
``model_names`` and from ``forms``, which knows ``twin_models`` and applies ``fitting`` and
``objects``. Its findings come from ``doubts``, ``times`` and ``time_checks`` (the values),
``consequences/`` (rules, sign-offs and writers) and ``rehearsing/`` (old samples). ``order`` keeps
concurrent calls in turn, and ``rereading`` repeats an overtaken one. ``meanings`` compares two
models for a migration.
"""
