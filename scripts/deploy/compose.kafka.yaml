# Adds to the trial a Kafka broker, and two connectors that share its topic `readings`.
# See docs/operations/containers.md.
services:
  kafka:
    image: apache/kafka:4.4.0
    restart: unless-stopped
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_LISTENERS: PLAINTEXT://:9094,HOST://:9092,CONTROLLER://localhost:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9094,HOST://127.0.0.1:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
    volumes: ["kafka:/var/lib/kafka/data"]
    ports: ["127.0.0.1:9092:9092"]

  topic:
    extends: { file: compose.yaml, service: enrol }
    entrypoint: [tini, -g, --, sh, /etc/twinledger/topic.sh, "kafka:9094"]
    environment:
      TWINLEDGER_PROFILE: trial/plant/admin.toml
    depends_on:
      kafka: { condition: service_started }

  kafka-connector:
    extends: { file: compose.yaml, service: connector }
    command: [connect, kafka, /etc/twinledger/kafka.toml]
    deploy: { replicas: 2 }
    depends_on:
      topic: { condition: service_completed_successfully }

volumes:
  kafka:
