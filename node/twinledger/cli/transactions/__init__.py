"""The commands `twinledger tx` and `twinledger block`.

They submit operations that are written as JSON, and show transactions and blocks. A new kind of
operation needs no change here.

Read in this order: ``tx`` (the commands), ``lines`` (their input), ``submitting`` and ``dry_run``
(the work of `tx submit`), ``report`` (its output), ``block``.
"""
