# Adds to the trial SeaweedFS as S3, where the mirror keeps Iceberg tables.
# See docs/operations/containers.md.
x-keys: &keys # only these containers can reach the store
  AWS_ACCESS_KEY_ID: trial
  AWS_SECRET_ACCESS_KEY: trial-secret

x-client: &client
  <<: *keys
  AWS_ENDPOINT_URL: http://s3:8333
  AWS_REGION: us-east-1

services:
  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    entrypoint: [weed]
    command:
      - server
      - -s3
      - -dir=/data
      - -ip=s3
      - -master.telemetry=false
      - -master.volumeSizeLimitMB=1024
      - -volume.max=200
    environment: *keys
    volumes: ["s3:/data"]

  bucket:
    extends: { file: compose.yaml, service: enrol }
    entrypoint:
      - tini
      - --
      - python3
      - -c
      - |
        import botocore.session
        s3 = botocore.session.get_session().create_client("s3", "us-east-1")
        if "lake" not in [each["Name"] for each in s3.list_buckets()["Buckets"]]:
            s3.create_bucket(Bucket="lake")
    environment:
      <<: *client
      AWS_RETRY_MODE: standard
      AWS_MAX_ATTEMPTS: 15 # while the store starts
    depends_on:
      s3: { condition: service_started }

  mirror:
    environment:
      <<: *client
      TWINLEDGER_MIRROR__LAKE: s3://lake/ledger
      TWINLEDGER_MIRROR__LAKE_EVERY: 5
    depends_on:
      bucket: { condition: service_completed_successfully }

volumes:
  s3:
