{{- if or .Values.config .Values.archive.recipients -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote .Release.Name }}
data:
  node.toml: {{ toJson .Values.config }}
  recipients: {{ join "\n" .Values.archive.recipients | toJson }}
{{- end }}
