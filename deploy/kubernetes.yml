# Three nodes with mutual TLS. docs/operate/deploy.md says how to make the secret kotoba-tls.
# Generated from deploy/chart by deploy/render.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "kotoba"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: "kotoba"}
---
apiVersion: v1
kind: Service
metadata:
  name: kotoba-nodes
spec:
  clusterIP: None
  # Nodes have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: "kotoba"}
  ports:
    - {name: grpc, port: 8080}
    - {name: bolt, port: 7687}
---
# Where clients begin; they learn the nodes' own names there.
apiVersion: v1
kind: Service
metadata:
  name: "kotoba"
spec:
  selector: {app: "kotoba"}
  ports:
    - {name: grpc, port: 8080}
    - {name: bolt, port: 7687}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "kotoba"
spec:
  serviceName: kotoba-nodes
  replicas: 3
  # A cluster begins when all of its first nodes are there.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: "kotoba"}
  template:
    metadata:
      labels: {app: "kotoba"}
    spec:
      automountServiceAccountToken: false
      # They would be variables that begin with KOTOBA_, as settings do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: "kotoba"}
      containers:
        - name: node
          image: "kotoba-cluster:0.2.1"
          imagePullPolicy: IfNotPresent
          args:
            - --node-id=$(POD)
            - --advertised-address=$(POD).$(DOMAIN):8080
            # The first three, however many there are later.
            - --peers=kotoba-0.$(DOMAIN):8080,kotoba-1.$(DOMAIN):8080,kotoba-2.$(DOMAIN):8080
            - --bolt-address=0.0.0.0:7687
            - --log-format=json
            - --when-removed=wait
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: DOMAIN, value: kotoba-nodes.$(NAMESPACE).svc}
            # Commands under `kubectl exec` use these too.
            - {name: KOTOBA_TLS_CERT, value: /etc/kotoba/tls.crt}
            - {name: KOTOBA_TLS_KEY, value: /etc/kotoba/tls.key}
            - {name: KOTOBA_TLS_CA, value: /etc/kotoba/ca.crt}
          ports:
            - {name: grpc, containerPort: 8080}
            - {name: bolt, containerPort: 7687}
          livenessProbe:
            exec:
              command: [curl, -fsS, --cert, /etc/kotoba/tls.crt, --key, /etc/kotoba/tls.key,
                        --cacert, /etc/kotoba/ca.crt, "https://127.0.0.1:8080/livez"]
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [curl, -fsS, --cert, /etc/kotoba/tls.crt, --key, /etc/kotoba/tls.key,
                        --cacert, /etc/kotoba/ca.crt, "https://127.0.0.1:8080/readyz"]
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kotoba}
            - {name: tls, mountPath: /etc/kotoba, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tls
          secret: {secretName: "kotoba-tls", defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
