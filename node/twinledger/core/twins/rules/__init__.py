"""Rules that act by themselves: their expressions, their definitions and their records.

Expressions are a subset of CEL, specified in ``docs/formats``, "Rules". Read ``operands`` (values,
failures and steps), ``operators`` and ``conversions`` (what the functions do), ``functions`` (their
table), ``expressions`` (the checked tree) and ``evaluating``.

Rules are made of them. Read ``definitions`` (a rule), ``well_formed`` (its checks), ``records``
(rules in the state), ``deciding`` (whether one acts) and ``planning`` (its operations). The second
edition adds ``binding`` (subtypes and terms), ``moments`` (every sample), ``requiring``,
``watching`` (time) and ``progress`` (what it remembers). Protocol 3 adds ``old_data`` (what a
firing leaves out), ``support`` (how old its cause is), ``mending`` (corrections under a
`require`), and ``protection`` (what only its parties may change).
``execution.rules`` runs them.
Only readers need ``printing`` (a rule as text), ``listing`` (the records that describe one) and
``needs`` (the rights that it uses).
"""
