"""The story `water`: a day of a water network, a what-if, and a node that crashes midway.

Read ``story`` first. Its input: ``network`` and ``hydraulics``. Its transactions: ``gateways``,
``scenario`` and ``delivery``. Its count: ``tally``.
"""
