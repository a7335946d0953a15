"""The connector from an OPC UA server to the ledger (docs/connectors/opcua.md).

Read in this order:

    plugin        the connector as `twinledger connect` sees it
    settings      the settings file
    variables     a variable's position and gaps, which are marks of the outbox
    values        from the server's values to readings
    intake        stores each value once, and finds out where some are missing
    backfill      reads missing values from the server's history
    certificates  the connector's certificate, and its trust in the server's
    session       one connection to the server, and its services
    units         the engineering units of variables
    destinations  what the ledger has: the latest values, and their units
    subscription  asks for the changes of the variables
    running       keeps going through every outage
    browsing      proposes the variables of a settings file
    checking      tries the settings without recording anything

``settings`` and ``variables`` need no asyncua, so that the status can be read without it.
"""
