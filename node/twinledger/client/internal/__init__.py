"""Internal names of the SDK for the other parts of twinledger. Users cannot rely on them.

The names of each module are listed in the ``.pyi`` file beside it. The other parts are meant to
take internal names from here, so that these files show what a change inside the SDK can break.
"""
