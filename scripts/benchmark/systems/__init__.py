"""The systems that are compared, three nodes of each: ledger (this one), etcd and cometbft."""
