"""Changes to the consortium itself: proposals, votes, protocol upgrades and members' nodes.

Read in this order: `governance` (the calls of `ledger.governance`), `review` (their results),
`risks` (the warnings that follow from a plan), `removals` and `upgrades` (those for which nodes are
asked), `moves` (a node's new addresses), `allowances` (what each member has written today).
"""
