{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kotoba.name" . | quote }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "kotoba.labels" . }}
{{- end }}
