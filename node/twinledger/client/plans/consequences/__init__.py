"""Finds which rules, sign-offs and writers work before a transaction, and not after it.

    survey --> Excerpt --after(operations)--> Excerpt;  findings = faults(after) - faults(before)

A fault belongs to a state and not to an operation, so the order of the steps does not matter. All
rests on one node's unproven answers, since a proof would make a write wait for certification.

Read in this order: ``lookout`` (what is examined, and at what cost), ``cache`` and ``survey`` (the
reads), then the pure ``rulebook``, ``excerpt``, ``faults`` with ``rule_rights``, and
``comparison``. ``open_approvals`` names the approvals that the difference voids.

The rest is not about a few twins' state: a rule's text (``rule_changes``, ``rule_checking``,
``chains``, ``terms``), data that rules do not see (``new_data``), receipts (``firings``), and the
whole consortium (``governance``, ``needed_parties``). ``readers`` finds who will not get content.
"""
