"""The connector from Kafka to the ledger (docs/connectors/kafka.md). It keeps nothing on disk.

Each transaction carries the positions that its readings advance, and is rejected if another has
moved them. So any connector may read any partition at any time, and after every doubt it simply
begins again at the ledger's positions. The consumer group only keeps them from wasting work.

Read in this order:

    plugin      the connector as `twinledger connect` sees it
    settings    the settings file
    positions   which readings of a partition are settled, and the twin that holds that
    messages    from a message to rows
    batch       the messages that are being recorded, and what has become of their rows
    delivery    sends a batch, each transaction with its positions
    clients     the library's clients: the cluster, the group and a reader
    partitions  compares positions with Kafka's logs: first starts, gaps, other logs
    letters     the topic of messages that are set aside
    erasure     destroys the copies there whose series are erased
    running     keeps going through every outage
    retrying    records rejected messages after all
    inspecting  the status, and the check of the settings
    operating   the commands of an operator
"""
