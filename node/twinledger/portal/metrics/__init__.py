"""Metrics of the mirror and its node, for Prometheus. docs/operations/monitoring.md lists them.

Read in this order: `gauges` (what a scrape reports), `serving` (who may scrape; counting requests).
"""
