"""Takes certified blocks from the node, verifies them, and hands them to the database."""
