{{/* The variables that the chart sets on a node. */}}
{{- define "ankylo.env" -}}
{{- $name := include "ankylo.name" . }}
{{- $scheme := include "ankylo.scheme" . }}
{{- $domain := printf "%s-peers.$(NAMESPACE).svc" $name }}
{{- range $variable, $field := dict "NAMESPACE" "metadata.namespace" "MACHINE" "spec.nodeName" "POD_IPS" "status.podIPs"
  "ANKYLO_NAME" "metadata.name" "ANKYLO_ZONE" "metadata.labels['topology.kubernetes.io/zone']" }}
- name: {{ $variable }}
  valueFrom:
    fieldRef:
      fieldPath: {{ $field }}
{{- end }}
# If this is empty, pods only join, and never create a cluster.
- name: FIRST_MEMBERS
  {{- if and .Values.bootstrap.enabled (not .Values.restore.from) }}
  value: "{{ $name }}-0={{ $name }}-0.{{ $domain }}:4513{{ if ne (int .Values.replicas) 1 }},\
    {{ $name }}-1={{ $name }}-1.{{ $domain }}:4513,\
    {{ $name }}-2={{ $name }}-2.{{ $domain }}:4513{{ end }}"
  {{- else }}
  value: ""
  {{- end }}
- name: ANKYLO_LISTEN
  value: 0.0.0.0:4512
- name: ANKYLO_ADVERTISE
  value: {{ $scheme }}://$(ANKYLO_NAME).{{ $domain }}:4512
- name: ANKYLO_PEER_ADVERTISE
  value: $(ANKYLO_NAME).{{ $domain }}:4513
# A subdirectory, because the volume's root can contain other files.
- name: ANKYLO_DATA_DIR
  value: /data/node
# In bytes. Not every container runtime lets a process find its own limit.
- name: ANKYLO_MEMORY_LIMIT
  valueFrom:
    resourceFieldRef:
      resource: limits.memory
- name: ANKYLO_ACCESS_TOKEN_FILE
  value: /etc/ankylo/tokens
- name: ANKYLO_CLUSTER_SECRET_FILE
  value: /etc/ankylo/secret
# The file exists only during a rotation.
- name: ANKYLO_PREVIOUS_CLUSTER_SECRET_FILE
  value: /etc/ankylo/previous-secret
- name: ANKYLO_BOOTSTRAP_WAIT
  value: {{ .Values.bootstrap.wait }}
# A deleted pod keeps running while the quorum depends on it, for most of its grace period.
- name: ANKYLO_STOP_QUORUM_WAIT
  value: {{ sub (dig "spec" "terminationGracePeriodSeconds" 300 (.Values.podTemplate | default dict)) 30 }}s
{{- if include "ankylo.tlsSecret" . }}
{{- range $variable, $file := dict "TLS_CERT" "tls.crt" "TLS_KEY" "tls.key" "TLS_CA" "ca.crt" }}
- name: ANKYLO_{{ $variable }}
  value: /etc/ankylo/tls/{{ $file }}
- name: ANKYLO_{{ print "PEER_" $variable }}
  value: /etc/ankylo/tls/{{ $file }}
{{- end }}
- name: ANKYLO_PEER_TLS_MODE
  value: {{ .Values.tls.peerMode }}
# For the CLI. The pod's own name can resolve to its previous address for a while.
- name: ANKYLO_URL
  value: $(ANKYLO_ADVERTISE),https://{{ $name }}.$(NAMESPACE).svc:4512
{{- else }}
- name: ANKYLO_PLAINTEXT_TOKENS
  value: "true"
{{- end }}
{{- if include "ankylo.jwtIssuers" . }}
- name: ANKYLO_JWT_ISSUERS_FILE
  value: /etc/ankylo/jwt/issuers.json
{{- end }}
{{- if .Values.etcd.enabled }}
- name: ANKYLO_ETCD_LISTEN
  value: 0.0.0.0:2379
- name: ANKYLO_ETCD_ADVERTISE
  value: {{ $scheme }}://$(ANKYLO_NAME).{{ $domain }}:2379
{{- end }}
{{- range $variable, $value := dict "ANKYLO_ARCHIVE" .Values.archive.url "ANKYLO_FOLLOW" .Values.standby.follow "ANKYLO_DELAY" .Values.standby.delay }}
{{- if $value }}
- name: {{ $variable }}
  value: {{ include "ankylo.literal" $value }}
{{- end }}
{{- end }}
{{- end }}
