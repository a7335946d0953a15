"""What clients, operators and peers may call: thin translations between the wire and the node.

Nothing here decides: a handler checks the shape of its request, asks the part that knows, and
answers. Errors are raised as LedgerError and leave as google.rpc.Status in one place.

Read in this order: methods (who may call what, and with how much), handlers (how a service is put
on a server and how errors leave), authenticator (who calls), intake (how much at once), readers (threads
that read, in turns), shares (how much other nodes may take) and closing (how a call is ended from
outside); then ledger_service, twin_service, consortium_service, operator_service, peer_service, and
rendering (records to messages).
"""
