image:
  repository: taskraft
  tag: "" # default: the version of the chart's program
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 1, 3 or 5. Only for a new cluster: later changes need commands of their own.
masters: 3

# A secret with the key cluster.key, which `taskraft key new` makes.
clusterKeySecret: taskraft

# For single sign-on: a secret whose key oidc.secret has the OIDC client secret.
oidcSecret: ""

# true lets masters share a node. With that node the cluster is down.
shareNodes: false

storage:
  size: 20Gi # to change it later, see "Growing the volumes" in docs/operate/kubernetes.md
  className: "" # default: the cluster's

# Masters refuse new tasks when tasks fill two thirds of the memory.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
serviceAccountName: ""

httpHosts: [] # further names of the dashboard and the JSON API, as behind your own proxy
extraArgs: [] # of taskraft master

service:
  annotations: {} # of the Service that clients, the Ingress and the HTTPRoute use

# One HTTPS address for the dashboard, the CLI and all SDKs. Setting `host` creates the Ingress.
ingress:
  host: "" # such as tasks.example
  className: ""
  controller: "" # nginx (the default) or traefik
  tlsSecret: "" # with the certificate for `host`; default: the controller's
  caSecret: taskraft-ca # with the output of `taskraft key ca` as ca.crt; "" leaves out ingress-nginx's annotations or Traefik's ServersTransport
  annotations: {}

# The same address with the Gateway API, 1.4 or later. Setting `host` creates an HTTPRoute and a BackendTLSPolicy.
httpRoute:
  host: "" # such as tasks.example
  parentRefs: [] # your Gateway's HTTPS listener, such as [{name: public, namespace: gateways, sectionName: https}]
  caConfigMap: taskraft-gateway-ca # with the output of `taskraft key ca` as ca.crt
  annotations: {}

# Continuous backups: full backups and log shipping. Set either `store` or `claim`.
backup:
  store: "" # s3://BUCKET/PREFIX
  endpoint: "" # https://HOST
  region: ""
  credentialsSecret: "" # a secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  instanceRole: false # true uses the IAM role of the node or of serviceAccountName instead
  claim: "" # an existing PersistentVolumeClaim with ReadWriteMany
  keySecret: "" # a secret with the key backup.key, for encryption
  interval: 6h
  logInterval: 15s
  retention: 72h

# Scrapes the masters with the Prometheus Operator.
serviceMonitor:
  enabled: false
  secret: taskraft-prometheus # with the output of `taskraft token create prometheus --may watch`
  caConfigMap: taskraft-ca # with the output of `taskraft key ca` as ca.pem
  interval: 15s
  cluster: "" # the label `cluster` of all metrics; default: the release's name
  labels: {} # by which your Prometheus selects ServiceMonitors

# Lets only masters reach the Raft port, and only the chart's workers and `clients` reach `ports`.
networkPolicy:
  enabled: false
  clients: # NetworkPolicy peers; include Prometheus, KEDA and your ingress controller
    - podSelector: {} # all pods of this namespace
  ports: [7400, 7402]

# Workers that run programs. The image needs taskraft and these programs in its PATH.
workers:
  replicas: 0
  autoscaled: false # true creates the Deployment and leaves its replicas to KEDA or an HPA
  image: ""
  tokenSecret: taskraft-workers # a secret with what `taskraft token create` prints, see the notes
  # Workload identity: with an audience, such as taskraft, the workers authenticate with a short-lived token of
  # serviceAccountName instead of tokenSecret. The notes have the commands that set it up.
  audience: ""
  caConfigMap: taskraft-ca # for that, with the output of `taskraft key ca` as ca.pem
  queues: [default]
  slots: 8
  allowCommands: []
  confine: true # sandboxes commands, so that they cannot read the token; add paths with --allow-read in extraArgs
  healthPort: 0 # a port, such as 8080, turns on the liveness and readiness probes
  extraArgs: [] # of taskraft worker run
  resources: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  serviceAccountName: ""
