"""What twinledger's other parts use of the SDK besides its public names. It is no promise to users.

They import nothing else of `client`, so the stubs here list all that a change inside can break.
"""
