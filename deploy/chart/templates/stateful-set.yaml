{{- include "kotoba.validate" . }}
{{- $name := include "kotoba.name" . }}
{{- $clusterSecret := include "kotoba.clusterSecret" . }}
{{- $adminSecret := include "kotoba.adminSecret" . }}
{{- $archive := .Values.archive }}
{{- $config := include (print .Template.BasePath "/config.yaml") . | trim }}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- if $config }}
  {{- /* Nodes read these files only when they start, so a change has to replace the pods. */}}
  {{- $_ := set $annotations "checksum/config" (sha256sum $config) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # A cluster begins when all of its first nodes are there.
  podManagementPolicy: Parallel
  # The updater replaces the pods.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {{ include "kotoba.labels" . }}
  template:
    metadata:
      labels: {{ include "kotoba.labels" . }}
      {{- with $annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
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
            matchLabels: {{ include "kotoba.labels" . }}
      {{- range $key, $value := pick .Values "affinity" "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{- toYaml $value | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: node
          image: {{ include "kotoba.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- /* Flags, not variables: an image that lacks a setting refuses the flag, but would ignore the variable. */}}
          args:
            - --node-id=$(POD)
            - --advertised-address=$(POD).$(DOMAIN):8080
            # The first three, however many there are later.
            - --peers={{ $name }}-0.$(DOMAIN):8080,{{ $name }}-1.$(DOMAIN):8080,{{ $name }}-2.$(DOMAIN):8080
            - --bolt-address=0.0.0.0:7687
            - --log-format=json
            - --when-removed=wait
            {{- if .Values.config }}
            - --config=/run/kotoba/config/node.toml
            {{- end }}
            {{- if $clusterSecret }}
            - --cluster-secret-file=/run/kotoba/cluster/secret
            - --cluster-secret-mode={{ .Values.clusterSecret.mode }}
            {{- end }}
            {{- if $adminSecret }}
            - --admin-password-file=/run/kotoba/admin/password
            - {{ print "--admin-user=" .Values.admin.user | quote }}
            {{- end }}
            {{- if or $archive.url $archive.claimName }}
            - {{ print "--archive=" ($archive.url | default "/var/lib/kotoba-archive") | quote }}
            - --archive-full-interval={{ $archive.fullInterval }}
            {{- end }}
            {{- with $archive.keep }}
            - --archive-keep={{ . }}
            {{- end }}
            {{- if $archive.recipients }}
            - --archive-recipients-file=/run/kotoba/config/recipients
            {{- end }}
            {{- with .Values.auditLog }}
            - --audit-log={{ . }}
            {{- end }}
            {{- with .Values.slowLog }}
            - --slow-log={{ . }}
            - --slow-threshold={{ $.Values.slowThreshold }}
            {{- end }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: DOMAIN, value: {{ $name }}-nodes.$(NAMESPACE).svc}
            {{- if .Values.tls.enabled }}
            # Commands under `kubectl exec` use these too.
            - {name: KOTOBA_TLS_CERT, value: /etc/kotoba/tls.crt}
            - {name: KOTOBA_TLS_KEY, value: /etc/kotoba/tls.key}
            - {name: KOTOBA_TLS_CA, value: /etc/kotoba/ca.crt}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $archive.credentialsSecretName }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: grpc, containerPort: 8080}
            - {name: bolt, containerPort: 7687}
          livenessProbe:
            {{- include "kotoba.probe" (dict "tls" .Values.tls "path" "/livez") | nindent 12 }}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            {{- include "kotoba.probe" (dict "tls" .Values.tls "path" "/readyz") | nindent 12 }}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kotoba}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/kotoba, readOnly: true}
            {{- end }}
            {{- if $clusterSecret }}
            - {name: cluster, mountPath: /run/kotoba/cluster, readOnly: true}
            {{- end }}
            {{- if $adminSecret }}
            - {name: admin, mountPath: /run/kotoba/admin, readOnly: true}
            {{- end }}
            {{- if $config }}
            - {name: config, mountPath: /run/kotoba/config, readOnly: true}
            {{- end }}
            {{- if $archive.claimName }}
            - {name: archive, mountPath: /var/lib/kotoba-archive}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ .Values.tls.secretName | default (print $name "-tls") | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with $clusterSecret }}
        - name: cluster
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with $adminSecret }}
        - name: admin
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if $config }}
        - name: config
          configMap: {name: {{ quote $name }}}
        {{- end }}
        {{- with $archive.claimName }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
