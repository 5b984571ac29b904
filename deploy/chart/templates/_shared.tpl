{{/* A StatefulSet's selector cannot change, so neither can these. */}}
{{- define "kotoba.labels" -}}
{app: {{ quote .Release.Name }}}
{{- end }}

{{/* The kubelet's own probes show no certificate. */}}
{{- define "kotoba.probe" -}}
{{- if .tls.enabled -}}
exec:
  command: [curl, -fsS, --cert, /etc/kotoba/tls.crt, --key, /etc/kotoba/tls.key,
            --cacert, /etc/kotoba/ca.crt, "https://127.0.0.1:8080{{ .path }}"]
{{- else -}}
httpGet: {path: {{ .path }}, port: grpc}
{{- end }}
{{- end }}

{{/* Rules that span several values, for which the schema's messages would be obscure. */}}
{{- define "kotoba.validate" -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
  {{- fail "the release names a Service and a StatefulSet: begin with a letter, and use at most 52 letters, digits and dashes" }}
{{- end }}
{{- if not (or .Values.tls.enabled (and .Values.clusterSecret.secretName .Values.admin.secretName)) }}
  {{- fail "without TLS any pod could read and change everything: set clusterSecret.secretName and admin.secretName" }}
{{- end }}
{{- with .Values.archive }}
  {{- if and .url .claimName }}
    {{- fail "a cluster has one archive: set archive.url or archive.claimName, not both" }}
  {{- end }}
  {{- if and (or .recipients .keep .credentialsSecretName) (not (or .url .claimName)) }}
    {{- fail "nothing would be archived: set archive.url or archive.claimName" }}
  {{- end }}
{{- end }}
{{- end }}
