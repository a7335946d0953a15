"""Internal names of the SDK for the other parts of twinledger. Users cannot rely on them.

They import nothing else of `client`, so the stubs here list all that a change inside can break.
"""
