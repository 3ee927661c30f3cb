# One bridge as a StatefulSet. No Kubernetes cluster has run this example.
#
# Set the image, the queue manager's names, the routes and the senders' networks. Then:
#
#     kubectl create secret generic mqbridge --from-file=rabbit.uri
#     kubectl apply --filename mqbridge.yaml
#
# rabbit.uri holds one line: amqps://user:password@rabbit.corp.example:5671/%2f
apiVersion: v1
kind: ConfigMap
metadata:
  name: mqbridge
data:
  mqbridge.toml: |
    [queue_manager]
    # Senders write DIRECT=OS:bridge01\private$\orders. Add the Service's other names and its address to accept_as.
    name = "bridge01"
    accept_as = []
    state_dir = "/var/lib/mqbridge"
    listen = ["0.0.0.0:1801"]
    ping = []
    shutdown_timeout = "30s"

    [connectors.rabbit]
    type = "amqp091"
    uri_file = "/run/secrets/mqbridge/rabbit.uri"

    [admin]
    socket = "/run/mqbridge/admin.sock"

    [http]
    listen = "0.0.0.0:9180"

    [log]
    format = "json"
  orders.toml: |
    [from]
    queue = 'private$\orders'

    [to]
    connector = "rabbit"
    exchange = "orders"
    routing_key = "orders.{label}"
---
# For Windows senders. MSMQ always connects to port 1801.
apiVersion: v1
kind: Service
metadata:
  name: mqbridge
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: [10.0.0.0/8]
  # Preserves the senders' source addresses, to which order and final acknowledgments are sent.
  externalTrafficPolicy: Local
  # /readyz fails while the broker is down, but the bridge still accepts and stores messages.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: mqbridge
  ports:
    - name: msmq
      port: 1801
      targetPort: msmq
---
# The StatefulSet's own Service, for metrics and the status page. These have no password: keep them inside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: mqbridge-http
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: mqbridge
  ports:
    - name: http
      port: 9180
      targetPort: http
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mqbridge
spec:
  # A second replica would be another queue manager behind the same address.
  replicas: 1
  serviceName: mqbridge-http
  selector:
    matchLabels:
      app.kubernetes.io/name: mqbridge
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mqbridge
    spec:
      automountServiceAccountToken: false
      # Longer than shutdown_timeout.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Lets the bridge write to its volume and read the secret.
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        # Creates the state only on an empty volume, so that a lost store still stops the bridge. Remove this
        # container after the first start if a lost volume should stop it too.
        - name: init
          image: mqbridge:0.8.0
          args: ["init", "--if-new"]
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: state, mountPath: /var/lib/mqbridge}
            - {name: config, mountPath: /etc/mqbridge, readOnly: true}
            - {name: secret, mountPath: /run/secrets/mqbridge, readOnly: true}
      containers:
        - name: mqbridge
          image: mqbridge:0.8.0
          args: ["run", "--require-state"]
          ports:
            - {name: msmq, containerPort: 1801}
            - {name: http, containerPort: 9180}
          # Allows ten minutes to check or convert a large store.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          # No subPath: Kubernetes does not update such mounts, and a rotated secret would never arrive.
          volumeMounts:
            - {name: state, mountPath: /var/lib/mqbridge}
            - {name: config, mountPath: /etc/mqbridge, readOnly: true}
            - {name: secret, mountPath: /run/secrets/mqbridge, readOnly: true}
            - {name: run, mountPath: /run/mqbridge}
      volumes:
        - name: config
          configMap:
            name: mqbridge
            items:
              - {key: mqbridge.toml, path: mqbridge.toml}
              - {key: orders.toml, path: routes/orders.toml}
        - name: secret
          secret:
            secretName: mqbridge
            # The bridge refuses a secret file with the default mode, 0644.
            defaultMode: 0440
        - name: run
          emptyDir:
            medium: Memory
  volumeClaimTemplates:
    # Never delete this claim: it holds the identity and acknowledged messages. Keep it larger than store.quota.
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
