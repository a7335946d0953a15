"""The speed of this ledger beside that of others. Start with main."""
