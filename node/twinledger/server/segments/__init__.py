"""The node as a holder of private series. The specification is ``docs/formats/segments.md``.

It shares the threads, the channels and the folders of ``content``. As there, blocks only say where
to look, the state says what is right, and no fault stops the node or delays consensus.

In threads: `entries` (which segments a day has), `losses` (which bindings a member has lost),
`held` (what readers get), `copies` (storing, erasing and sending files), `reviewing` (what a day
lacks, and what it no longer needs). On the event loop: `exchange` (calls between holders),
`staging`, `upkeep` (the background work), `confirming` with `mirrors` (statements), `serving` (the
calls of mirrors), `keeping` (all together). ``reading`` answers readers.

Store and upkeep differ from those of ``content``, where the state names each version, its bytes
never change, and it is destroyed whole. Here the state has only a day's digest, an erasure packs a
file again, copies differ between holders, and a seal replaces other files.
"""
