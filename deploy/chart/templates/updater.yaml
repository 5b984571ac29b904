{{- $name := include "kotoba.name" . -}}
# Kubernetes' own rolling update waits only for pods with higher ordinals, so it would take a second pod while one is down.
# This pod replaces the nodes instead. It has rights over the cluster's pods alone.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-updater
spec:
  selector:
    matchLabels: {app: {{ $name }}-updater}
  template:
    metadata:
      labels: {app: {{ $name }}-updater}
    spec:
      serviceAccountName: {{ $name }}-updater
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{- toYaml $value | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: updater
          image: {{ include "kotoba.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              {{- .Files.Get "updater.sh" | trim | replace "\n\n" "\n" | nindent 14 }}
          env:
            - {name: NAME, value: {{ quote $name }}}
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
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-updater
---
{{- $pods := list }}
{{- range until (int .Values.replicas) }}
  {{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-updater
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $name }}]}
  - {apiGroups: [""], resources: [pods], verbs: [get, delete], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-updater
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-updater}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-updater}
