{{- if or .Values.config .Values.archive.recipients -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kotoba.name" . | quote }}
data:
  node.toml: {{ toJson .Values.config }}
  recipients: {{ join "\n" .Values.archive.recipients | toJson }}
{{- end }}
