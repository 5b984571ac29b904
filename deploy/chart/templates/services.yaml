apiVersion: v1
kind: Service
metadata:
  name: {{ include "kotoba.name" . }}-nodes
spec:
  clusterIP: None
  # Nodes have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{ include "kotoba.labels" . }}
  ports:
    - {name: grpc, port: 8080}
    - {name: bolt, port: 7687}
---
# Where clients begin; they learn the nodes' own names there.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kotoba.name" . | quote }}
spec:
  selector: {{ include "kotoba.labels" . }}
  ports:
    - {name: grpc, port: 8080}
    - {name: bolt, port: 7687}
