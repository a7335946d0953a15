"""Metrics of the mirror and its node, for Prometheus."""
