"""Reads of a series that are composed of other reads, and proven by its totals.

``corrected_hours`` finds hours and their corrections; ``recorded_samples`` reads the samples.
"""
