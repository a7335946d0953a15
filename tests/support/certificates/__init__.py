"""X.509 certificates: those of nodes, that of a web server, and unusual ones."""
