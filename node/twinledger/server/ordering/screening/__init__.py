"""Keeps values that may be meant to be private out of blocks, which every member reads for ever.

Execution rejects such a value too, but a rejected transaction is still published in its block.

Read in this order:

    screen: finds suspect transactions, tries them on an overlay, and refuses those that would leak.
    series: finds the suspects for private series.
    known_public: remembers what is public, so that a plain write reads no disk.
    creations: knows the twins that pending transactions are about to create.
    deferring: holds samples back while an earlier transaction may make their series private.
"""
