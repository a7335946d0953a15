version: v2
modules:
  - path: .
    excludes:
      - clients
lint:
  use:
    - STANDARD
    - COMMENTS
  # GetTwinStream and ProveStream carry the messages of the methods that they repeat.
  ignore_only:
    RPC_REQUEST_RESPONSE_UNIQUE: &repeating
      - twinledger/v1/ledger_service.proto
      - twinledger/v1/twin_service.proto
    RPC_REQUEST_STANDARD_NAME: *repeating
    RPC_RESPONSE_STANDARD_NAME: *repeating
breaking:
  use:
    - FILE
  # The released contract has none of these options. They change no byte on the wire.
  except:
    - FILE_SAME_GO_PACKAGE
    - FILE_SAME_JAVA_MULTIPLE_FILES
    - FILE_SAME_JAVA_OUTER_CLASSNAME
