"""Private series in the agreed state: who may read which period, and the roots of its samples.

The samples themselves are in files beside the chain (``segments``). The specification is
``docs/formats/protocol-3.md``.

Read in this order: ``keys`` (the numbers that stand for series), ``collections``, ``bindings``,
``days`` (segments and seals), ``terms`` (a twin's rights and model at an earlier height),
``defaults`` (private models), ``contracts`` (rules that read a series), ``notices``,
``changing``, ``legs`` (the reader `custodian`).
"""
