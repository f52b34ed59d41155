{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "ankylo.metadata" (list . "") }}
spec:
  podSelector:
    {{ include "ankylo.match" . }}
  ingress:
    # All ports, because each data thread has its own peer port.
    - from:
        - podSelector:
            {{ include "ankylo.match" . }}
    - from:
        {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
      ports:
        - port: 4512
        {{- if .Values.etcd.enabled }}
        - port: 2379
        {{- end }}
{{- end }}
