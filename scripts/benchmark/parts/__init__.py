"""Single parts of a node, each measured alone in one process. The modules are independent."""
