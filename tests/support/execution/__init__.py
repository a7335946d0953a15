"""Chains that execute in memory, and transactions for them.

Start with ``chain``. ``transactions`` and ``ruling`` build single cases. ``twin_traffic``,
``rule_traffic`` and ``hostile`` draw random ones from a seed, and ``fuzzing`` runs thousands.
"""
