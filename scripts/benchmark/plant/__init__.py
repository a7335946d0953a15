"""The cost of a sample in a wide plant: many series, and one reading of each at a time.

Read in this order: shapes (the plants), senders (their clients), site (the processes and what they
use), probes (the method), postgres (the same rows by COPY), consortium and private (private
series), alarms (rules), main (the tables). The turns with a commit are those of ``targets``.
"""
