"""An MQTT connector in the process of a test, and the plant that it serves."""
