"""The checks and warnings before a proposal or a vote, for the command line and the mirror.

Read in this order: `review` (all of them for one change), `risks` (those that a plan shows),
`removals` and `upgrades` (those for which nodes are asked), `moves` (a node's new addresses),
`allowances` (what each member has written today).
"""
