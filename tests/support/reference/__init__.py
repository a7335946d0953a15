"""Second implementations, written from the specifications, to compare the product with.

``second_implementation`` executes blocks, with ``second_rules``, ``second_definitions`` and
``second_evaluator`` for rules. ``second_protocol_2`` adds that version, with
``second_corrections``, ``second_approvals``, and for its rules ``second_binding``,
``second_edition`` and ``second_turns``. ``comparison`` runs it beside the product. ``naive``
computes the trees of a state, and ``tlog_client`` reads tiles.
"""
