# Default values of the Keld chart.

image:
  repository: keld
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Number of combined broker and controller nodes: 1, 3 or 5. They form the KRaft quorum, so a majority
# must be running. Do not change this number after installation.
nodes: 3

# Number of additional broker-only nodes. To add capacity, raise it and run `keld cluster rebalance`.
brokers: 0

# The cluster ID. Generate a unique one for each cluster with `keld storage random-uuid`.
clusterId: 5L6g3nShT-eMCtK--X86sw

storage:
  size: 20Gi
  # Defaults to the Kubernetes cluster's default StorageClass.
  className: ""

# Broker options, with Kafka's names (docs/reference/configuration.md), such as `log.retention.hours: 24`.
config: {}

# TLS certificates of the nodes.
tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Without one, traffic is not
  # encrypted. The certificate must cover SERVICE.NAMESPACE.svc, *.SERVICE-nodes.NAMESPACE.svc and the
  # host names that external clients use. A renewed certificate is reloaded without a restart.
  secret: ""
  # Client certificate authentication (mTLS): none, requested or required.
  clientAuth: none
  # Applies `clientAuth` to SASL_SSL listeners too, so that a client needs a certificate as well as
  # a password. Otherwise those listeners ask only for the password.
  clientAuthWithUsers: false

# SASL users and passwords.
users:
  # A Secret with client-users and client-passwords (both comma-separated), and node-password for
  # inter-node authentication. These users are created with the cluster. Add more later with
  # `keld apply` or kafka-configs. With users, Prometheus needs one of them to read metrics.
  secret: ""
  # Without `tls.secret`, makes the controllers require node-password, which must not contain " or \.
  # Otherwise any pod that reaches port 9093 can change the cluster. If it is null, `helm install` turns
  # it on, `helm upgrade` keeps it as it is, and `helm template` leaves it off. Changing it needs a
  # restart of all pods at once. With `tls.secret`, the controllers always require a certificate.
  authenticateControllers: null
  # Closes the open controller port of a running cluster with three rolling restarts. Upgrade with 1
  # (also listen on 9097, with node-password), 2 (connect to 9097) and 3 (close 9093), and keep 3.
  controllerMigrationStep: 0

# The console, the REST proxy, metrics and health checks, on port 9464.
console:
  # Serves them over HTTPS with the certificate of `tls.secret`, and no longer over HTTP.
  https: false
  # A Secret with client-secret, for single sign-on. Set the other keld.console.oidc.* options in
  # `config`.
  oidcSecret: ""

# The bucket of tiered storage. Set keld.remote.location in `config`.
objectStore:
  # A Secret with secret-access-key, and for S3 and Azure access-key-id. session-token is optional.
  secret: ""

# A NetworkPolicy that opens the controller port only to this cluster's pods, and every other port to
# all. Policies add up, so leave it off if one of your own already selects these pods.
networkPolicy:
  enabled: false

listeners:
  # For clients inside Kubernetes: SERVICE:9092.
  internal:
    port: 9092
    # PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. By default it follows from `tls` and `users`.
    protocol: ""
  # For clients outside Kubernetes. Each node gets its own Service.
  external:
    enabled: false
    protocol: ""
    # NodePort or LoadBalancer.
    type: NodePort
    # The advertised host name of a node. `{index}` is replaced by the pod's ordinal, which is
    # prefixed with 10 for broker-only nodes.
    host: ""
    # A node's port is this prefix followed by its ordinal: 30090, 30091 and so on. Broker-only nodes
    # use the next ten ports. With LoadBalancer the port is 9094.
    nodePortPrefix: 3009
    annotations: {}

# The PodDisruptionBudget: how many pods may be unavailable during a Kubernetes node drain.
disruptionBudget:
  maxUnavailable: 1

# Time allowed for controlled shutdown, in which a node transfers its partition leaderships.
terminationGracePeriodSeconds: 300

resources:
  requests:
    cpu: 500m
    memory: 1Gi

podAnnotations: {}
nodeSelector: {}
tolerations: []
# Overrides the default anti-affinity, which spreads the pods across machines where possible.
affinity: {}
