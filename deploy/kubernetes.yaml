# Three nodes in Kubernetes (docs/operate/cluster.md). Build deploy/Containerfile, push it, and put its name under "image". Then, in namespace NS:
#   deploy/certificates.sh certificates 'member=*.miracledb.NS.svc'
#   kubectl create secret generic miracledb --from-file=password=password.txt \
#     --from-file=certificates/ca.pem --from-file=certificates/member.pem --from-file=certificates/member.key
#   kubectl create configmap miracledb-first-start --from-literal=founder=miracledb-0
#   kubectl apply -f deploy/kubernetes.yaml && kubectl rollout status statefulset/miracledb
#   kubectl delete configmap miracledb-first-start     # or miracledb-0 would found another cluster if it lost its volume
# The service miracledb-leader takes writes, and miracledb-read reaches any node that answers queries.
apiVersion: v1
kind: Service
metadata:
  name: miracledb
spec:
  clusterIP: None
  # Members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: miracledb}
  ports:
    - {name: cluster, port: 7400}
    - {name: kafka, port: 9092}
    - {name: postgresql, port: 5432}
    - {name: http, port: 8080}
---
apiVersion: v1
kind: Service
metadata:
  name: miracledb-read
spec:
  selector: {app: miracledb}
  ports:
    - {name: postgresql, port: 5432}
    - {name: http, port: 8080}
---
# Any ready pod passes SQL sessions and HTTP writes to the leader, and names it to Kafka clients, so a failover changes no label.
apiVersion: v1
kind: Service
metadata:
  name: miracledb-leader
spec:
  selector: {app: miracledb}
  ports:
    - {name: kafka, port: 9092}
    - {name: postgresql, port: 5432, targetPort: pg-leader}
    - {name: http, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: miracledb
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: miracledb}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: miracledb
spec:
  serviceName: miracledb
  replicas: 3
  # After a stop of all pods, none is ready until two run. Upgrades still take one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: miracledb}
  template:
    metadata:
      labels: {app: miracledb}
    spec:
      # Kubernetes would add variables that begin with MIRACLEDB_.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: miracledb}
      containers:
        - name: miracledb
          image: miracledb
          command:
            - /bin/sh
            - -ec
            - |
              join=
              for pod in miracledb-0 miracledb-1 miracledb-2; do
                [ "$POD" = "$pod" ] || [ "$POD" = "$FOUNDER" ] || join="$join,$pod.miracledb.$NAMESPACE.svc:7400"
              done
              exec /usr/bin/miracledb serve --advertise "$POD.miracledb.$NAMESPACE.svc" --join "${join#,}"
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: FOUNDER, valueFrom: {configMapKeyRef: {name: miracledb-first-start, key: founder, optional: true}}}
            - {name: MIRACLEDB_DATA, value: /var/lib/miracledb/data}
            - {name: MIRACLEDB_CLUSTER, value: "0.0.0.0:7400"}
            - {name: MIRACLEDB_KAFKA, value: "0.0.0.0:9092"}
            - {name: MIRACLEDB_PG, value: "0.0.0.0:5432"}
            - {name: MIRACLEDB_PG_LEADER, value: "0.0.0.0:5433"}
            - {name: MIRACLEDB_HTTP, value: "0.0.0.0:8080"}
            - {name: MIRACLEDB_CLUSTER_TLS_CA, value: /run/secrets/miracledb/ca.pem}
            - {name: MIRACLEDB_CLUSTER_TLS_CERT, value: /run/secrets/miracledb/member.pem}
            - {name: MIRACLEDB_CLUSTER_TLS_KEY, value: /run/secrets/miracledb/member.key}
            - {name: MIRACLEDB_BOOTSTRAP_USER, value: miracledb}
            - {name: MIRACLEDB_BOOTSTRAP_PASSWORD_FILE, value: /run/secrets/miracledb/password}
            - {name: MIRACLEDB_MEMORY, value: 3GB}
          ports:
            - {name: cluster, containerPort: 7400}
            - {name: kafka, containerPort: 9092}
            - {name: postgresql, containerPort: 5432}
            - {name: pg-leader, containerPort: 5433}
            - {name: http, containerPort: 8080}
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          # There is no liveness probe: a restart would only repeat a long recovery.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/miracledb}
            - {name: secrets, mountPath: /run/secrets/miracledb, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: miracledb, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
