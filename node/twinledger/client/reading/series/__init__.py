"""Reads of a series that are composed of other reads, and proven by its totals.

``filled_hours`` finds the hours, ``corrected_hours`` reads their corrections, and
``recorded_samples`` their samples.
"""
