"""Rules that act by themselves: their expressions, their definitions and their records.

Expressions are a subset of CEL, specified in ``docs/formats`` under "Rules". ``execution.rules``
runs the rules.

Read in this order:

    definitions, well_formed, records: a rule, its checks, and its records in the state.
    deciding, planning: whether a rule acts, and the operations that it then generates.

Expressions:

    expressions, evaluating: the checked syntax tree, and its evaluation.
    operands: values, failures, and the steps that they cost.
    functions, operators, conversions: the table of functions, and what they do.

The second edition adds:

    binding: the rules that bind a twin, through subtypes and terms.
    moments: a twin at every sample of a transaction.
    requiring, watching: the decisions of a `require` and of a `when`.
    progress: what a rule remembers of a twin.

Protocol 3 adds:

    old_data, support: what a firing leaves out, and how old its cause is.
    mending: corrections under a `require`.
    protection: what only a rule's parties together may change.

Only readers need:

    printing, listing: a rule as text, and the records that describe it.
    needs: the permissions that a rule uses on twins.
"""
