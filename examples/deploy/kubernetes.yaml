# Three nodes. Let your ingress forward only /ws to the service "flotilla",
# and try another pod if one has not accepted a connection within 2 s. First:
#   kubectl create secret generic flotilla --from-literal FLOTILLA_SECRET=… \
#     --from-literal FLOTILLA_API_TOKEN=… --from-literal FLOTILLA_MONITOR_TOKEN=… --from-literal FLOTILLA_JWT_SECRET=…
#   kubectl create configmap flotilla --from-file flotilla.jsonc
apiVersion: v1
kind: Service
metadata:
  name: flotilla
spec:
  selector: { app: flotilla }
  ports: [{ name: http, port: 8080 }]
---
# Here the nodes find each other, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: flotilla-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: flotilla }
  ports: [{ name: http, port: 8080 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flotilla
spec:
  maxUnavailable: 1 # history, logs and the shared state need a majority
  selector:
    matchLabels: { app: flotilla }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: flotilla
spec:
  serviceName: flotilla-nodes
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app: flotilla }
  template:
    metadata:
      labels: { app: flotilla }
    spec:
      terminationGracePeriodSeconds: 50 # 8 s of notice, 30 s to move the clients, and 4 s to hand over leadership
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: # with that of the container, for the Pod Security Standard "restricted"
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: flotilla }
      containers:
        - name: flotilla
          image: registry.example.com/flotilla # built from the Dockerfile
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          ports: [{ name: http, containerPort: 8080 }]
          envFrom: [{ secretRef: { name: flotilla } }]
          env:
            - { name: FLOTILLA_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: FLOTILLA_NODE_URL, value: "ws://$(FLOTILLA_ID).flotilla-nodes:8080" }
            - { name: FLOTILLA_NODES, value: "ws://flotilla-nodes:8080" }
            - { name: FLOTILLA_BOOTSTRAP_EXPECT, value: "3" }
            - { name: FLOTILLA_PUBLIC_URL, value: "wss://chat.example.com" }
            - { name: FLOTILLA_TRUST_PROXY, value: "10.0.0.0/8" }
            - { name: FLOTILLA_NOTICE_MS, value: "8000" }
            - { name: FLOTILLA_CONFIG, value: /etc/flotilla/flotilla.jsonc }
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi } # the node's own limits follow from this one
          volumeMounts: [{ name: data, mountPath: /data }, { name: config, mountPath: /etc/flotilla }]
      volumes: [{ name: config, configMap: { name: flotilla } }]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
