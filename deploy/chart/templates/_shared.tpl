{{- define "kotoba.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "kotoba.image" -}}
{{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{/*
Whether the secret NAME-SUFFIX is generated now; takes (list . SUFFIX). Without a connection to Kubernetes, as in `helm template`,
even a list is empty. Nothing is generated then, because it could replace a secret that is in use.
*/}}
{{- define "kotoba.generates" -}}
{{- $ := first . }}
{{- $name := print (include "kotoba.name" $) "-" (last .) }}
{{- if and $.Release.IsInstall (lookup "v1" "Secret" $.Release.Namespace "") (not (lookup "v1" "Secret" $.Release.Namespace $name)) }}yes{{ end }}
{{- end }}

{{/* The name NAME-SUFFIX, if that secret exists or is generated now; takes (list . SUFFIX). */}}
{{- define "kotoba.ownSecret" -}}
{{- $ := first . }}
{{- $name := print (include "kotoba.name" $) "-" (last .) }}
{{- if or (include "kotoba.generates" .) (lookup "v1" "Secret" $.Release.Namespace $name) }}{{ $name }}{{ end }}
{{- end }}

{{- define "kotoba.adminSecret" -}}
{{ .Values.admin.secretName | default (include "kotoba.ownSecret" (list . "admin")) }}
{{- end }}

{{- define "kotoba.clusterSecret" -}}
{{- if or .Values.clusterSecret.secretName .Values.tls.enabled }}{{ .Values.clusterSecret.secretName }}
{{- else }}{{ include "kotoba.ownSecret" (list . "cluster-secret") }}{{ end }}
{{- end }}

{{/* A StatefulSet's selector cannot change, so neither can these. */}}
{{- define "kotoba.labels" -}}
{app: {{ include "kotoba.name" . | quote }}}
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
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" (include "kotoba.name" .)) }}
  {{- fail "the release, or fullnameOverride, names a Service and a StatefulSet: begin with a letter, and use at most 52 letters, digits and dashes" }}
{{- end }}
{{- if not (or .Values.tls.enabled (and (include "kotoba.clusterSecret" .) (include "kotoba.adminSecret" .))) }}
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
