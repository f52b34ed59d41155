# docs/kubernetes.md explains these values. NAME is the release's name if that contains "ankylo", and
# otherwise RELEASE-ankylo. Under an alias in a parent chart, it is RELEASE-ALIAS.

# Replaces NAME. Volumes are found by name, so another name is another cluster.
fullnameOverride: ""

image:
  repository: ankylo
  # The chart's version by default.
  tag: ""
  pullPolicy: ""
  # Names of Secrets.
  pullSecrets: []

# 1, or 3 to 100. Remove the surplus members before you lower it. 0 stops the cluster, and keeps its data.
replicas: 3

# An existing Secret with the keys `tokens` and `secret`, mounted at /etc/ankylo. NAME by default.
secretName: ""

tls:
  # TLS for clients and peers. Set it to false only if a TLS proxy or a service mesh encrypts the
  # traffic: the nodes then get ANKYLO_PLAINTEXT_TOKENS.
  enabled: true
  # An existing Secret with tls.crt, tls.key and ca.crt, valid for NAME.NAMESPACE.svc and
  # *.NAME-peers.NAMESPACE.svc. By default, the chart generates one, and puts its CA in the ConfigMap
  # NAME-ca. `helm template` and Argo CD cannot keep a generated certificate, so they need this value.
  secretName: ""
  # Further names and IP addresses for the generated certificate, such as a load balancer's.
  hosts: []
  # `optional` is the intermediate step when you turn TLS on or off in a running cluster.
  peerMode: required

archive:
  # Enables backups and log archiving: s3://BUCKET/PREFIX or file:///backup/PATH.
  url: ""
  # An existing Secret of AWS_* variables. A restore and a standby use it too.
  secretName: ""
  # An existing ReadWriteMany claim, mounted at /backup. A restore and a standby use it too.
  claimName: ""

restore:
  # Makes `helm install` restore this archive before it starts the pods.
  from: ""
  to: latest
  # Also restores API-issued tokens.
  withTokens: false

standby:
  # Makes a new cluster a read-only standby of this archive.
  follow: ""
  delay: ""

etcd:
  # Serves etcd's API on port 2379.
  enabled: false

jwt:
  # Issuers whose JWTs are accepted as bearer tokens, each with issuer, audience, keys and rules.
  # Without `keys`, the nodes read them from this cluster's API server, so that pods can log in with
  # the tokens of their service accounts. See docs/reference/jwt.md.
  issuers: []

serviceMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  labels: {}

networkPolicy:
  # Restricts the peer port to the release's pods, and the other ports to `clients`.
  enabled: false
  # NetworkPolicy peers. The default admits every pod in the release's namespace.
  clients:
    - podSelector: {}

storage:
  size: 20Gi
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 2Gi

# Further variables, such as `ANKYLO_SHARDS: 4`. Quote "off" and "0123", which YAML reads as false and 83.
env: {}

# `required` puts every pod on its own machine. `preferred` is for test clusters.
antiAffinity: required
nodeSelector: {}
tolerations: []
podAnnotations: {}
# An existing service account, for example one with a role for the archive's bucket.
serviceAccountName: ""

# The pods' user, and the group of the pods and their volumes. `auto` sets none, for clusters that assign
# IDs themselves, such as OpenShift.
userId: 1993
groupId: 1993

# Merged into the pod template (`metadata` and `spec`), the node's container, and the clients' Service
# (`metadata` and `spec`). An object in a list is merged into the one with its name, or else appended.
podTemplate: {}
container: {}
service: {}

bootstrap:
  # If false, pods with empty volumes only join, and never create a cluster.
  enabled: true
  # How long empty pods listen for members of an existing cluster. Keep it above the DNS cache time.
  wait: 35s
  # Lets empty pods create a cluster although they cannot read the archive. Reset it once they are ready.
  firstStart: false

# The pause between two pods of a rollout. Keep it at or above the DNS cache time.
minReadySeconds: 30

# Adds admission policies, which refuse an unsafe scale-down from any tool, and hold a rollout while a pod
# is not ready. They are cluster-scoped, so every Helm command then needs permission to manage them.
admissionPolicy: false

# Lets Helm read the machines' zones, which needs permission to list nodes. From Kubernetes 1.35 on,
# pods know their zone without it.
zoneLookup: false

# Renders objects that fit any namespace. Only deploy/kubernetes/ankylo.yaml is meant to use it.
plainManifest: false
