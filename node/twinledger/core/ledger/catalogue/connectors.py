"""Errors of connectors and of their outbox."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DENIED,
    DOWN,
    FULL,
    INVALID,
    LOST,
    MISSING,
    STATE,
    Entry,
)

CONNECTORS: dict[Code, Entry] = {
    # The outbox.
    Code.OUTBOX_IN_USE: Entry(
        "Another connector uses this outbox",
        "Stop that connector, or give each connector a file of its own.",
        STATE,
    ),
    Code.OUTBOX_FOREIGN: Entry(
        "The outbox belongs to another identity or another ledger",
        "Use the key and the profile that it was made with, or name a new file. To replace "
        "the identity, set the outbox's inherit_from to the old name.",
        STATE,
    ),
    Code.OUTBOX_INVALID: Entry(
        "The file is not an outbox, or is damaged",
        "Check the path. If the file is damaged, move it away together with its -wal file, and "
        "start the connector again; readings that waited in it are not sent.",
        LOST,
    ),
    Code.OUTBOX_UNWRITABLE: Entry(
        "The outbox cannot be written",
        "Check that its folder exists, that this user may write there, and that the disk has room. "
        "A running connector takes no readings meanwhile, and continues by itself.",
        DOWN,
        waiting_helps=True,
    ),
    Code.OUTBOX_FULL: Entry(
        "The outbox is full, so new readings must wait at their source",
        "If the ledger is down, start it. Otherwise send fewer readings, or raise its size. The "
        "outbox drops nothing, but the source may.",
        FULL,
        waiting_helps=True,
    ),
    Code.PROPERTY_UNSEEN: Entry(
        "Nothing was sent for a property that may be private: its twin does not exist, or this "
        "identity may not read the property",
        "Create the twin, or let the connector's identity read the property. Then retry the "
        "rejected readings.",
        STATE,
    ),
    Code.READINGS_DELAYED: Entry(
        "Readings are late in reaching the ledger",
        "If this lasts, check the nodes and the network. The readings wait in the outbox, and are "
        "sent as soon as the ledger takes them.",
        DOWN,
        waiting_helps=True,
    ),
    Code.READINGS_STRANDED: Entry(
        "The connector's identity can no longer sign, so readings stay in the outbox",
        "Admit a new identity, and restart the connector with its key and with the outbox's "
        "inherit_from set to the old name.",
        DENIED,
    ),
    Code.READING_UNCERTAIN: Entry(
        "The nodes no longer know whether these readings were recorded, and this identity cannot "
        "read it from their twins' history",
        "They are set aside. Look for them on the ledger with an identity that may read the twin, "
        "and retry uncertain readings only if they are missing.",
        STATE,
    ),
    Code.SET_ASIDE_FULL: Entry(
        "The connector has no room to set more aside, so it takes no new readings",
        "Its status lists what is set aside. Remove the causes and retry that, discard it, or "
        "raise the outbox's max_rejected_mib. New readings wait at their source, which may drop "
        "them.",
        FULL,
    ),
    Code.READINGS_DISCARDED: Entry(
        "Kafka has deleted rejected messages",
        "Check the retention of the topic for rejected messages, and retry those that are left.",
        LOST,
    ),
    # MQTT, and what devices send.
    Code.BROKER_UNREACHABLE: Entry(
        "There is no connection to the MQTT broker",
        "If this lasts, check the broker, broker.address and broker.tls, and that no other "
        "client has the same client_id. The connector keeps trying.",
        DOWN,
        waiting_helps=True,
    ),
    Code.BROKER_REFUSED: Entry(
        "The MQTT broker refuses the connector",
        "Check the username, the password and the broker's access list; for a broker without "
        "MQTT 5, set broker.version. The connector tries a subscription again whenever it "
        "connects, and a message after a pause.",
        DENIED,
    ),
    Code.BROKER_TLS_FAILED: Entry(
        "No encrypted connection to the MQTT broker can be made",
        "Renew a certificate that has expired; otherwise check broker.ca_file, the host name and "
        "this machine's clock. The connector keeps trying, and reads the files anew each time.",
        DOWN,
        waiting_helps=True,
    ),
    Code.BROKER_FORGOT: Entry(
        "The MQTT broker has forgotten the connector, so messages since the last connection are "
        "lost",
        "Turn on the broker's persistence, let it keep sessions for longer, and do not change "
        "client_id. The connector has subscribed again.",
        LOST,
    ),
    Code.TOPIC_UNMAPPED: Entry(
        "No mapping fits the topic, so its messages are set aside",
        "Add [[readings]] for it, or name it in broker.ignore. Then restart the connector and "
        "retry them.",
        MISSING,
    ),
    Code.PAYLOAD_UNREADABLE: Entry(
        "The message cannot be read",
        "Correct the device, or the topic's each_at, value_at, time_at, time_unit or unit_at. If "
        "the device sends only what has changed, set optional = true. The message is set aside, "
        "and can be retried after a restart.",
        INVALID,
    ),
    Code.QOS_TOO_LOW: Entry(
        "The device publishes with QoS 0, so its messages are lost while the connector is away",
        "Set the device to QoS 1. The messages that do arrive are recorded.",
        STATE,
    ),
    Code.MESSAGE_FLOOD: Entry(
        "Messages arrive faster than the connector stores them",
        "Unless it is catching up after an outage, slow the senders down, or divide the topics "
        "among several connectors. Messages wait at the broker until its queue is full.",
        FULL,
        waiting_helps=True,
    ),
    Code.CLOCK_WENT_BACK: Entry(
        "The time of the readings has jumped back",
        "Check the device's clock. Its readings are recorded with the times that it gives them.",
        STATE,
    ),
    Code.READING_LATE: Entry(
        "A reading is set aside, because its property already has a value that was observed later",
        "No retry records it, so discard such readings if they are from a backlog. If it goes on, "
        "check the device's clock. To record every value, map it to a series.",
        STATE,
    ),
    Code.TIME_DOUBTFUL: Entry(
        "A reading was recorded, though its time is late or repeated",
        "Check the device's clock, and that only one connector sends its readings. Record values "
        "that may arrive late as a series.",
        STATE,
    ),
    Code.UNIT_MISMATCH: Entry(
        "A value cannot be converted to the unit that is needed",
        "Write the value in a unit of the model's quantity. For a table, add --unit COL=UNIT. "
        "In a question, choose twins or a period with one kind of unit. For a reading, correct the "
        "device's unit, or the connector's; if the model is wrong, migrate the twin and retry the "
        "rejected readings.",
        INVALID,
    ),
    Code.BROKER_LIMITED: Entry(
        "The MQTT broker lacks a feature that publishing relies on",
        "Turn it on at the broker. To do without it, set broker.retain_available = false or "
        "broker.max_qos = 0; a device that is away then misses states or commands.",
        STATE,
    ),
    Code.PUBLISH_REFUSED: Entry(
        "The MQTT broker does not take a state or a command",
        "Check the broker's log, its limit on the size of messages and its access list, and run "
        "the connector with --check. The message is tried again later, and the others go on.",
        DENIED,
    ),
    Code.FILTER_REPLACED: Entry(
        "A filter replaces one that it overlaps. Some brokers, such as aedes, can drop or double a "
        "message that is published in that moment",
        "If devices were sending, compare their readings of this moment with the ledger.",
        STATE,
    ),
    Code.MESSAGES_DOUBLED: Entry(
        "While a filter was replaced, equal messages arrived that may be copies of each other",
        "Those without a time may be recorded twice. Use MQTT 5, which tells copies apart, or "
        "have the devices send times.",
        STATE,
    ),
    Code.VALUE_NEVER_SEEN: Entry(
        "Messages arrive, but none has ever had this optional value",
        "Check the spelling of value_at and each_at. If the device sends the value seldom, this "
        "ends with the first one.",
        STATE,
    ),
    Code.FILTER_SILENT: Entry(
        "No message has ever arrived for this subscription",
        "If devices publish there, check the topic's spelling and the broker's access list: a "
        "broker may accept a subscription and withhold its messages.",
        STATE,
    ),
    Code.TIME_ZONE_MISSING: Entry(
        "A message is set aside, because its time names no zone",
        "Set the topic's time_zone, or the profile's zone, to that of the device's clock, such as "
        "Europe/Berlin or UTC. Then restart the connector, and retry what it has set aside.",
        STATE,
    ),
    Code.TIME_AMBIGUOUS: Entry(
        "A message is set aside, because the clocks skip or repeat its local time",
        "Have the device send UTC, or its offset with each time. If you know the offset of such "
        "messages, retry them with that as the topic's time_zone, such as +01:00.",
        STATE,
    ),
    Code.NUMBER_AMBIGUOUS: Entry(
        "A value may be a number or a text, and no model says which",
        "For a connector, set the topic's text = true to keep it as it is written, or numeric = "
        "true if it is a number. Then restart the connector, and retry what it has set aside.",
        STATE,
    ),
    # Kafka.
    Code.KAFKA_UNAVAILABLE: Entry(
        "Kafka cannot be used now",
        "If this lasts, check the brokers, cluster.brokers, cluster.tls, and whether the brokers "
        "need a login. A running connector keeps trying.",
        DOWN,
        waiting_helps=True,
    ),
    Code.KAFKA_REFUSED: Entry(
        "Kafka and the connector do not accept each other",
        "Check the username, the password, the mechanism and the certificates under [cluster], "
        "and Kafka's access lists for the topics and the group.",
        DENIED,
    ),
    Code.MESSAGES_LOST: Entry(
        "There is a gap: Kafka deleted messages before they were recorded",
        "Have their source send them again, and raise the topic's retention. The connector goes "
        "on with the oldest message that is left.",
        LOST,
    ),
    Code.POSITION_UNUSABLE: Entry(
        "The connector cannot tell which of Kafka's messages are recorded",
        "Check ledger.positions and cluster.brokers. If they are right, name the next message to "
        "record with the connector's option --move TOPIC:PARTITION=OFFSET.",
        STATE,
    ),
    # OPC UA.
    Code.OPCUA_UNAVAILABLE: Entry(
        "The OPC UA server cannot be used now",
        "If this lasts, check the server and server.address. A running connector keeps trying, "
        "and then reads what it has missed from the server's history, or notes a gap.",
        DOWN,
        waiting_helps=True,
    ),
    Code.OPCUA_REFUSED: Entry(
        "The OPC UA server and the connector do not accept each other",
        "Check the security, the certificates, the username and the password under [server].",
        DENIED,
    ),
    Code.VARIABLE_UNUSABLE: Entry(
        "A variable of the OPC UA server cannot be recorded",
        "Correct its node under [[variables]], or remove it there. The other variables go on.",
        INVALID,
    ),
    Code.VALUE_NOT_GOOD: Entry(
        "The OPC UA server marks a value as bad or uncertain, so it is not recorded",
        "Check the sensor and its connection to the server.",
        STATE,
    ),
    Code.SOURCE_TIME_DOUBTFUL: Entry(
        "The times of the OPC UA server's values may be wrong",
        "Set the clocks of the server and its devices, and have it send source times. Values are "
        "recorded with the times that it gives them.",
        STATE,
    ),
    Code.READINGS_MISSED: Entry(
        "There is a gap: values of the OPC UA server may be missing",
        "The connector's status lists the gaps. To avoid them, have the server keep a history that "
        "outlasts an outage.",
        LOST,
    ),
}
