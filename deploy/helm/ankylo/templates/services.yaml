{{- range list "-peers" "-join" -}}
apiVersion: v1
kind: Service
{{ include "ankylo.metadata" (list $ .) }}
spec:
  {{- if eq . "-peers" }}
  # A DNS name for each pod, including those that are not ready yet.
  clusterIP: None
  publishNotReadyAddresses: true
  {{- else }}
  # A new pod joins through any node that is ready.
  {{- end }}
  {{- with pick (($.Values.service).spec | default dict) "ipFamilies" "ipFamilyPolicy" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector:
    {{ include "ankylo.label" $ }}
  ports:
    - name: peers
      port: 4513
---
{{ end -}}
{{ include "ankylo.patched" (list (include "ankylo.service" .) .Values.service) }}

{{- define "ankylo.service" -}}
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
{{- end }}
