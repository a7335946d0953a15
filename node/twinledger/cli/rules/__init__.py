"""The commands `twinledger rule`, for the rules that act by themselves.

They read files, call the SDK, and return an `Answer`. They decide nothing about rules, and only the
command line imports them. The access rules of a twin are in ``twins.access``.

Read in this order: ``group``, ``checking``, ``reading``, ``changing``, ``triggering``, ``trying``.
"""
