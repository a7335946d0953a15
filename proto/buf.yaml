version: v2
modules:
  - path: .
    excludes:
      - clients
lint:
  use:
    - STANDARD
    - COMMENTS
breaking:
  use:
    - FILE
  # The released contract has none of these options. They change no byte on the wire.
  except:
    - FILE_SAME_GO_PACKAGE
    - FILE_SAME_JAVA_MULTIPLE_FILES
    - FILE_SAME_JAVA_OUTER_CLASSNAME
