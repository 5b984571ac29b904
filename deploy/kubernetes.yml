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
kind: ServiceAccount
metadata:
  name: kotoba-updater
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kotoba-updater
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: ["kotoba"]}
  - {apiGroups: [""], resources: [pods], verbs: [get, delete], resourceNames: ["kotoba-0","kotoba-1","kotoba-2"]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: ["kotoba-0","kotoba-1","kotoba-2"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kotoba-updater
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: kotoba-updater}
subjects:
  - {kind: ServiceAccount, name: kotoba-updater}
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
# Kubernetes' own rolling update waits only for pods with higher ordinals, so it would take a second pod while one is down.
# This pod replaces the nodes instead. It has rights over the cluster's pods alone.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kotoba-updater
spec:
  selector:
    matchLabels: {app: kotoba-updater}
  template:
    metadata:
      labels: {app: kotoba-updater}
    spec:
      serviceAccountName: kotoba-updater
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: updater
          image: "kotoba-cluster:0.3.0"
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -c
            - |
              #!/bin/sh
              # Replaces the outdated pods of the StatefulSet $NAME, and never takes a second pod while one is down.
              # The image has no JSON parser. The API server escapes quotation marks in strings, so these patterns match only fields.
              set -u
              trap 'exit 0' TERM
              api() { # PATH [CURL_ARGUMENT...]
                path=$1
                shift
                printf 'Authorization: Bearer %s' "$(cat "$ACCOUNT/token")" |
                  curl -fsS --max-time 20 --cacert "$ACCOUNT/ca.crt" -H @- -H 'Content-Type: application/json' "$@" "$API/$path?pretty=false"
              }
              has() { printf %s "$1" | grep -q "$2"; }
              field() { printf %s "$1" | grep -o "\"$2\":\"\?[-a-z0-9]*" | head -n 1 | sed 's/.*[:"]//'; }
              step() {
                pods=api/v1/namespaces/$NAMESPACE/pods
                stateful_set=$(api "apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME") || return
                revision=$(field "$stateful_set" updateRevision)
                [ "$(field "$stateful_set" generation)" = "$(field "$stateful_set" observedGeneration)" ] || return
                down=0 last_ready='' last_unready=''
                for ordinal in $(seq 0 $(($(field "$stateful_set" replicas) - 1))); do
                  if ! pod=$(api "$pods/$NAME-$ordinal") || has "$pod" '"deletionTimestamp":'; then
                    down=$((down + 1))
                    continue
                  fi
                  outdated=''
                  [ "$(field "$pod" controller-revision-hash)" = "$revision" ] || outdated="$NAME-$ordinal/$(field "$pod" uid)"
                  if has "$pod" '{"type":"Ready"[^}]*"status":"True"'; then
                    last_ready=${outdated:-$last_ready}
                  elif [ -n "$outdated" ] && ! has "$pod" '"state":{"running"'; then
                    # It has no vote to lose, and the new revision may be what mends it.
                    echo "deleting ${outdated%/*}, which does not run"
                    api "$pods/${outdated%/*}" -X DELETE -d "{\"preconditions\":{\"uid\":\"${outdated#*/}\"}}" >/dev/null
                    return
                  else
                    down=$((down + 1)) last_unready=${outdated:-$last_unready}
                  fi
                done
                case $down in
                  0) next=$last_ready ;;
                  1) next=$last_unready ;;
                  *) next='' ;;
                esac
                if [ -n "$next" ]; then
                  # Unlike a deletion, an eviction is refused by the disruption budget if another pod has gone down just now.
                  echo "evicting ${next%/*}"
                  api "$pods/${next%/*}/eviction" -d "{\"apiVersion\":\"policy/v1\",\"kind\":\"Eviction\",\"metadata\":{\"name\":\"${next%/*}\"},
                    \"deleteOptions\":{\"preconditions\":{\"uid\":\"${next#*/}\"}}}" >/dev/null
                elif [ -n "$last_ready$last_unready" ]; then
                  echo "waiting for $down pods that are not ready"
                fi
              }
              while :; do
                step
                sleep 5 &
                wait $!
              done
          env:
            - {name: NAME, value: "kotoba"}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: API, value: "https://kubernetes.default.svc"}
            - {name: ACCOUNT, value: /var/run/secrets/kubernetes.io/serviceaccount}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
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
  # The updater replaces the pods.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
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
          image: "kotoba-cluster:0.3.0"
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
