"""Metrics and health probes that nodes, mirrors and connectors have in common.

``gauges`` builds single metrics, ``node_gauges`` turns a node's status into them, and
``plain_http`` serves them from programs that have no web server. ``growth`` measures a store.
"""
