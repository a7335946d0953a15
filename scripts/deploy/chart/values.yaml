# docs/operations/containers.md shows how to make the ConfigMap and the Secrets.

# Required: the image that you built from scripts/deploy/Dockerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Required: a ConfigMap with genesis.json and profile.toml, and for a newcomer join.json.
# The profile may be your admin.toml: it holds no key, and the key file that it names is ignored.
ledgerConfigMap: ""

# The class of all volumes; empty for the cluster's default. It must honour fsync, so no NFS.
# The class and the sizes cannot change after installing; enlarge the PersistentVolumeClaim instead.
storageClass: ""

node:
  # Required: the node's id on the ledger.
  id: ""
  # Required: a Secret with the files of the node's folder `keys`.
  keysSecret: ""
  # A Secret whose `identity.key` is an operator's key. With it the node drains before each stop.
  operatorSecret: ""
  drainSeconds: 30
  # Keeps the node stopped, so that commands in the container `setup` can work on its volumes.
  maintenance: false
  storage: 100Gi
  # The content keys have their own volume, so that backup tools can leave it out.
  # Each private value or file takes up to two inodes, and ext4 has 65,536 for each GiB.
  contentKeysStorage: 10Gi
  # Their external addresses and ports must be those that the ledger records for this node.
  # The type of each Service in this file is ClusterIP, NodePort or LoadBalancer. It also takes
  # nodePort, loadBalancerClass, loadBalancerIP and externalTrafficPolicy, which is Local by default.
  peerService: { type: LoadBalancer, port: 7201, annotations: {}, loadBalancerSourceRanges: [] }
  clientService: { type: LoadBalancer, port: 7101, annotations: {}, loadBalancerSourceRanges: [] }
  # Settings, such as TWINLEDGER_STORAGE__KEEP_BLOCKS: "100000". Keep passwords out of them.
  env: {}
  resources:
    requests: { cpu: "1", memory: 1Gi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  # Further volumes and their mounts, as in a pod. The container `setup` gets them too.
  # Give a Secret `defaultMode: 0440`, because keys and passwords that all may read are refused.
  extraVolumes: []
  extraVolumeMounts: []

mirror:
  enabled: false
  # Required: a Secret whose `identity.key` is an auditor's key.
  identitySecret: ""
  # A Secret whose `url` is postgresql://...; without it the mirror uses SQLite on its volume.
  databaseSecret: ""
  # A Secret of the type kubernetes.io/tls, and one with the logins.json of `mirror login add`.
  # The first needs the second, or ssoSecret. Without it the mirror has no Service, and
  # `kubectl port-forward` reaches it; the chart's notes say how to add a login then.
  # The mirror reads the certificate at its start, so restart it after a renewal.
  tlsSecret: ""
  loginsSecret: ""
  # The address at which people reach the mirror, such as https://ledger.example.com.
  publicUrl: ""
  # The mirror follows changes of the next three Secrets without a restart.
  # One with sso.toml and the files that it names (docs/operations/sso.md). It needs publicUrl.
  ssoSecret: ""
  # One with webhooks.toml and the files that it names (docs/webhooks.md).
  webhooksSecret: ""
  # One with the keys MEMBER.NAME.key, with which the mirror then signs (docs/operations/signing.md).
  signingKeysSecret: ""
  service: { type: ClusterIP, port: 7443, annotations: {}, loadBalancerSourceRanges: [] }
  # A Secret of the type kubernetes.io/tls for the public product pages (docs/publishing.md). Only
  # with it do they get a port and a Service. `helm get notes` then shows how to publish.
  publicTlsSecret: ""
  publicService: { type: ClusterIP, port: 443, annotations: {}, loadBalancerSourceRanges: [] }
  # Where it keeps Iceberg tables (docs/operations/lake.md): s3://BUCKET/PREFIX, or a folder on its
  # volume, such as /var/lib/twinledger/tables, or on one of extraVolumeMounts.
  lake: ""
  # A Secret whose keys become variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and,
  # unless the store is Amazon's, AWS_ENDPOINT_URL. Restart the mirror after a change.
  lakeSecret: ""
  storage: 20Gi
  env: {}
  resources:
    requests: { cpu: 500m, memory: 512Mi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

connector:
  enabled: false
  # Required: a Secret whose `identity.key` is a device's key.
  identitySecret: ""
  # A Secret with the broker's password, certificates and keys. It is mounted at /run/secrets/broker.
  brokerSecret: ""
  # Required: the connector's TOML. The chart sets ledger.profile, outbox.file and metrics.listen.
  settings: ""
  storage: 2Gi
  env: {}
  resources:
    requests: { cpu: 250m, memory: 256Mi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

# Connectors for your Kafka cluster (docs/connectors/kafka.md). They can run beside the one for MQTT.
kafka:
  enabled: false
  # They share the partitions, so any beyond that number only stand by.
  replicas: 1
  # Required: a Secret whose `identity.key` is a device's key.
  identitySecret: ""
  # A Secret with the cluster's password, certificates and keys. It is mounted at /run/secrets/broker.
  brokerSecret: ""
  # Required: the connectors' TOML. The chart sets ledger.profile and metrics.listen.
  settings: ""
  # Each keeps only its profile, with the nodes' certificates that it has learnt.
  storage: 1Gi
  env: {}
  resources:
    requests: { cpu: 500m, memory: 512Mi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []
