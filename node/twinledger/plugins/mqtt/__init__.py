"""The connector between an MQTT broker and the ledger (docs/connectors/mqtt.md).

Read in this order:

    plugin        the connector as `twinledger connect` sees it
    topics        patterns with named parts, and templates that use them
    settings      the settings file
    payloads      from a message to readings, or to the answer to a command
    contents      applies the mappings to a message, at its arrival and for a retry
    origins       tells new messages from those that subscribing has caused
    absences      reports an optional value that never comes
    paho_client   the library's client, with the login and TLS
    session       one connection to the broker
    intake        stores messages in the outbox, and only then acknowledges them
    subscriptions brings the broker's subscriptions in line with the settings
    publishing    sends the state of twins and their open requests to the broker
    running       keeps both directions going through every outage
    checking      tries the settings without recording anything
"""
