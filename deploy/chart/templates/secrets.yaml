{{- /* Hooks are not part of the release, so no upgrade changes these secrets and they outlast `helm uninstall`, as the volumes do. */}}
{{- define "kotoba.secret" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote .name }}
  annotations: {helm.sh/hook: pre-install}
stringData: {{ toJson .data }}
{{- end }}

{{- $name := include "kotoba.name" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
{{- if and .Values.tls.enabled (not .Values.tls.secretName) (include "kotoba.generates" (list . "tls")) }}
  {{- $authority := genCAWithKey (print $service " authority") 3650 (genPrivateKey "ecdsa") }}
  {{- $hosts := list (printf "*.%s-nodes.%s.svc" $name .Release.Namespace) $name $service (print $service ".cluster.local") }}
  {{- $node := genSignedCertWithKey $name (list "127.0.0.1") $hosts 3650 $authority (genPrivateKey "ecdsa") }}
  {{- template "kotoba.secret" (dict "name" (print $name "-tls") "data" (dict "ca.crt" $authority.Cert "tls.crt" $node.Cert "tls.key" $node.Key)) }}
  {{- /* No pod mounts the authority's key. */}}
  {{- template "kotoba.secret" (dict "name" (print $name "-tls-authority") "data" (dict "ca.crt" $authority.Cert "ca.key" $authority.Key)) }}
{{- end }}
{{- if and (not .Values.tls.enabled) (not .Values.clusterSecret.secretName) (include "kotoba.generates" (list . "cluster-secret")) }}
  {{- template "kotoba.secret" (dict "name" (print $name "-cluster-secret") "data" (dict "secret" (randAlphaNum 64))) }}
{{- end }}
{{- if and (not .Values.admin.secretName) (include "kotoba.generates" (list . "admin")) }}
  {{- template "kotoba.secret" (dict "name" (print $name "-admin") "data" (dict "password" (randAlphaNum 32))) }}
{{- end }}
