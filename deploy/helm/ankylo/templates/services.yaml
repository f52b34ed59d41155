# A DNS name for each pod, including those that are not ready yet.
apiVersion: v1
kind: Service
{{ include "ankylo.metadata" (list . "-peers") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{ include "ankylo.label" . }}
  ports:
    - name: peers
      port: 4513
---
# Clients reach any node that is ready.
apiVersion: v1
kind: Service
{{ include "ankylo.metadata" (list . "") }}
  {{- if .Values.restore.from }}
  # The next upgrade compares its values with this.
  annotations:
    ankylo/restore: {{ toJson .Values.restore | sha256sum | quote }}
  {{- end }}
spec:
  selector:
    {{ include "ankylo.label" . }}
  ports:
    - name: api
      port: 4512
    {{- if .Values.etcd.enabled }}
    - name: etcd
      port: 2379
    {{- end }}
---
# A new pod joins through any node that is ready.
apiVersion: v1
kind: Service
{{ include "ankylo.metadata" (list . "-join") }}
spec:
  selector:
    {{ include "ankylo.label" . }}
  ports:
    - name: peers
      port: 4513
