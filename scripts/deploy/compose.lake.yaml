# Makes the trial's mirror keep Iceberg tables in a folder of its volume.
# See docs/operations/containers.md.
services:
  mirror:
    environment:
      TWINLEDGER_MIRROR__LAKE: /var/lib/twinledger/tables
      TWINLEDGER_MIRROR__LAKE_EVERY: 5
