{{- $name := include "klamm.name" . -}}
# The bootstrap address of clients. It leads to ready pods only.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
spec:
  selector: {{- include "klamm.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
---
# The names of the pods. Nodes need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "klamm.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "klamm.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: http, port: 8080, targetPort: http}
