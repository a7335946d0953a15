"""Pure functions that answer questions about twins from what the caller has read.

Nodes, mirrors and clients share them. Nothing here opens a store. Each answers its own question:

    trace: the twins upstream or downstream of a twin. It never loads the whole graph.
    updates, segment_notices: read a block's updates of twins, and its notices of new segments.
    rebuilding: computes a twin as it was, from its updates.
    approval_parties, approval_outlook: whose signatures operations need, and whom an approval
        awaits.
    twin_rules: the rules that bind a twin, now or after a transfer or migration.
    handing_over: the twins that change hands.
    condition_rights: who may see the condition of a twin that changes hands.
"""
