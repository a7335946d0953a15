"""Commands that run everything on this machine, for experiments and demonstrations.

Read in any order: ``devnet`` (real node processes), ``demo`` (the stories), ``sim``
(simulated consensus). Each only drives the package of its topic.
"""
