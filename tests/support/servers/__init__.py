"""Real servers of other makers: PostgreSQL, MQTT brokers and more."""
