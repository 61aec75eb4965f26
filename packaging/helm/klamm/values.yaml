# docs/kubernetes.md describes the chart.

# Build the image (packaging/README.md), and push it to a registry that the cluster can read.
image: klamm:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes. Before you lower it, remove the last node from the cluster.
replicas: 3

# RollingUpdate restarts one pod after the other. `helm upgrade` fails if that would stop a pod while
# another one is not ready. With OnDelete, a pod gets its changes only when you delete it.
updateStrategy: RollingUpdate

storage:
  # To change it later, see "Enlarge the volumes" in docs/kubernetes.md.
  size: 20Gi
  # Empty means the default class.
  className: ""

# klamm reads through the page cache, so more memory makes it faster.
resources:
  requests:
    cpu: 500m
    memory: 1Gi

# Broker configs for all nodes, such as `num.partitions: 6`.
config: {}

# Further variables of the container, such as configs whose values are in secrets.
env: []

# Further volumes of the pods, and where they are mounted: for a shared directory as the bucket, a key file,
# or the certificate of a store.
volumes: []
volumeMounts: []

# The account of the pods, through which they can get a role for the bucket.
serviceAccount:
  create: false
  # Empty means the name of the release with `create`, and otherwise the default account of the namespace.
  name: ""
  # For example eks.amazonaws.com/role-arn.
  annotations: {}

restore:
  # Restores the backup at remote.log.storage.url of `config` before the node starts, if its volume is empty.
  # Needs replicas: 1.
  enabled: false
  # Further options of `klamm backup restore`, such as --at=2h ago.
  options: []

# A secret with the keys cluster-secret and, with security, admin-password. If this is empty, the
# chart creates one. Argo CD and `helm template` need your own: they would create a new one each time.
existingSecret: ""

security:
  # TLS, passwords and access control. Decide before the first installation.
  enabled: false
  # A secret with tls.key and tls.crt.
  tlsSecret: ""

# The label of machines whose value becomes broker.rack. Pods are spread over its values.
# Empty means no racks.
rackLabel: topology.kubernetes.io/zone

# One service for each pod, for clients outside of Kubernetes.
external:
  enabled: false
  # NodePort or LoadBalancer
  type: NodePort
  # The host at which clients reach a pod, such as $(POD_NAME).kafka.example.org.
  host: $(HOST_IP)
  # With NodePort, the port of pod 0. The other pods get the next ones. A load balancer has port 9094.
  firstNodePort: 31090
  # Annotations of the services. $(POD_NAME) is replaced.
  annotations: {}
  # Allows access from outside without security.
  allowOpen: false

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default, the scheduler prefers to put the pods on different machines.
affinity: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
