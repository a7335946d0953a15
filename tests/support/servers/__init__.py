"""Real servers of other makers: PostgreSQL and MQTT brokers."""
