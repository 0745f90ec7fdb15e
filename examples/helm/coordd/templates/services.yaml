# One address for clients, which leads to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "coordd.metadata" (list . "") | nindent 2 }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector:
    {{- include "coordd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
# A name for each member.
apiVersion: v1
kind: Service
metadata:
  {{- include "coordd.metadata" (list . "-members") | nindent 2 }}
spec:
  clusterIP: None
  # The members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "coordd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
