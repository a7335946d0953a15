"""Recovery: how a consortium that lost its quorum of nodes for good continues in a new epoch.

When too many nodes are gone to order or certify anything, the *members* still have a quorum: their
admins. A certificate quorum of them signs one file. It continues from the newest certified head
that any surviving node has (the fork), with new nodes and new keys. The file becomes the first
block of the new epoch, and every node checks it again against its own state.

A recovery is never accepted with fewer signatures (that needs a new genesis), with a node or a key
that was used before, or without stating which heights may be lost.

Read in this order: ``statement`` (a surviving node's report), ``file`` (the file that the admins
sign), ``judging`` (validation against the consortium at the fork), ``opening`` (the effect on the
state).
"""
