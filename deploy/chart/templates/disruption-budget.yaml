{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "kotoba.labels" . }}
{{- end }}
