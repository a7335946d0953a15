# A trial consortium on one machine: four members, a mirror on PostgreSQL, and an MQTT broker with
# a connector. All keys share one volume, so this is not for production.
# See docs/operations/containers.md.
name: twinledger

x-twinledger: &twinledger
  image: twinledger:trial
  pull_policy: never # the service `found` builds it
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  volumes:
    - ledger:/var/lib/twinledger
    - ./trial:/etc/twinledger:ro,z

x-healthcheck: &healthcheck
  interval: 5s
  timeout: 10s
  retries: 6
  start_period: 2m

x-server: &server
  <<: *twinledger
  restart: unless-stopped
  stop_grace_period: 30s
  ulimits:
    nofile: 65536
  healthcheck:
    <<: *healthcheck
    test:
      - CMD
      - python3
      - -c
      - import urllib.request as r; r.build_opener(r.ProxyHandler({})).open("http://127.0.0.1:7301/readyz")

x-node: &node
  <<: *server
  environment:
    TWINLEDGER_LISTEN__CLIENT: 0.0.0.0:7101
    TWINLEDGER_LISTEN__PEER: 0.0.0.0:7201
    TWINLEDGER_LISTEN__HTTP: 127.0.0.1:7301
  depends_on:
    found: { condition: service_completed_successfully }

services:
  found:
    <<: *twinledger
    pull_policy: build
    build:
      context: ../..
      dockerfile: scripts/deploy/Dockerfile
      args: [BASE]
    entrypoint: [tini, -g, --, sh, /etc/twinledger/found.sh]

  plant:
    <<: *node
    command: [node, run, --config, trial/plant/node.toml]
  maker:
    <<: *node
    command: [node, run, --config, trial/maker/node.toml]
  service:
    <<: *node
    command: [node, run, --config, trial/service/node.toml]
  insurer:
    <<: *node
    command: [node, run, --config, trial/insurer/node.toml]

  enrol:
    <<: *twinledger
    entrypoint: [tini, -g, --, sh, /etc/twinledger/enrol.sh]
    depends_on:
      plant: { condition: service_healthy }
      maker: { condition: service_healthy }
      service: { condition: service_healthy }
      insurer: { condition: service_healthy }

  mirror:
    <<: *server
    command: [mirror, run]
    environment:
      TWINLEDGER_PROFILE: trial/mirror/profile.toml
      TWINLEDGER_MIRROR__DIR: trial/mirror
      TWINLEDGER_MIRROR__DATABASE: postgresql://mirror:trial@postgres/ledger
      TWINLEDGER_MIRROR__LISTEN: 0.0.0.0:7443
      TWINLEDGER_MIRROR__PROBES: 127.0.0.1:7301
      TWINLEDGER_MIRROR__TLS_CERTIFICATE: trial/mirror/tls.pem
      TWINLEDGER_MIRROR__TLS_KEY: trial/mirror/tls.key
      TMPDIR: /var/lib/twinledger/trial/mirror # a replay needs twice the state, and /tmp is memory
    # Nothing listens at 7482 until you publish. Type the commands of docs/publishing.md after
    # `docker compose exec mirror`, and this one first:
    #   twinledger publish address --url https://localhost:7482 --listen 0.0.0.0:7482 --tls-certificate trial/mirror/tls.pem --tls-key trial/mirror/tls.key
    ports: ["127.0.0.1:7443:7443", "127.0.0.1:7482:7482"]
    depends_on:
      enrol: { condition: service_completed_successfully }
      postgres: { condition: service_healthy }

  connector:
    <<: *server
    command: [connect, mqtt, --config, /etc/twinledger/connector.toml]
    depends_on:
      enrol: { condition: service_completed_successfully }
      broker: { condition: service_started }

  postgres:
    image: postgres:15
    restart: unless-stopped
    environment:
      POSTGRES_USER: mirror
      POSTGRES_PASSWORD: trial # only these containers can reach it
      POSTGRES_DB: ledger
    volumes: ["database:/var/lib/postgresql/data"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, mirror, --dbname, ledger]

  broker:
    image: eclipse-mosquitto:2.0
    restart: unless-stopped
    command: [mosquitto, -c, /mosquitto/config/mosquitto.conf]
    volumes:
      - broker:/mosquitto/data
      - ./trial/mosquitto.conf:/mosquitto/config/mosquitto.conf:ro,z
    ports: ["127.0.0.1:1883:1883"]

  # The command line, as plant/admin: docker compose run --rm cli twin list
  cli:
    <<: *twinledger
    profiles: [cli]
    environment:
      TWINLEDGER_PROFILE: trial/plant/admin.toml

volumes:
  ledger:
  database:
  broker:
