apiVersion: v2
name: twinledger
description: One member's twinledger node, with an optional mirror and connectors for MQTT and Kafka
type: application
version: 1.2.0
appVersion: "1.2.0"
kubeVersion: ">=1.25.0-0"
