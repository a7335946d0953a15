"""`twinledger import` and `twinledger export`: data enters and leaves the ledger as files."""
