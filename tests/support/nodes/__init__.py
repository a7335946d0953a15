"""Real nodes with ports and disks.

``single_node`` runs one in the test's process, and ``devnets`` runs several as processes.
``membership``, ``joining`` and ``leadership`` change a running consortium, and ``accounts`` checks
that it lost nothing. ``lying_node`` and ``shifted_clock`` are nodes with a fault.
"""
