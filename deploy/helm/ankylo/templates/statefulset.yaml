{{- include "ankylo.checkValues" . }}
{{- include "ankylo.checkInstallation" . -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "ankylo.metadata" (list . "") }}
  {{- if not .Values.plainManifest }}
  # The next upgrade compares its values with this.
  annotations:
    ankylo/alias: {{ quote .Chart.Name }}
    ankylo/storage: {{ toJson .Values.storage | quote }}
  {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "ankylo.name" . }}-peers
  # No pod is ready before a majority is running.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # With an explicit partition, a pod that you delete in a stalled rollout gets the new template.
    rollingUpdate:
      partition: 0
  # A replaced pod has a new address. A rollout waits until DNS caches have dropped the old one.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    {{ include "ankylo.match" . }}
  template:
    {{- include "ankylo.patched" (list (include "ankylo.nodePod" .) .Values.podTemplate) | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "ankylo.claimSpec" . | nindent 8 }}

{{- define "ankylo.nodePod" }}
{{- $name := include "ankylo.name" . }}
{{- $scheme := include "ankylo.scheme" . -}}
metadata:
  labels:
    {{ include "ankylo.label" . }}
  annotations:
    {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "4512" "prometheus.io/scheme" $scheme }}
    {{- with include "ankylo.jwtIssuers" . }}{{ $_ := set $scrape "ankylo/jwt-issuers" . }}{{ end }}
    {{- mergeOverwrite $scrape (.Values.podAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  # One pod per machine, in different zones where possible.
  affinity:
    podAntiAffinity:
      {{- $preferred := list "topology.kubernetes.io/zone" }}
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            {{ include "ankylo.match" . }}
      {{- else }}
      {{- $preferred = append $preferred "kubernetes.io/hostname" }}
      {{- end }}
      preferredDuringSchedulingIgnoredDuringExecution:
        {{- range $preferred }}
        - weight: 100
          podAffinityTerm:
            topologyKey: {{ . }}
            labelSelector:
              {{ include "ankylo.match" $ }}
        {{- end }}
  terminationGracePeriodSeconds: 300
  {{- include "ankylo.pod" . | nindent 2 }}
    - name: zones
      configMap:
        name: {{ $name }}-zones
        optional: true
  containers:
    - name: ankylo
      {{- include "ankylo.patched" (list (include "ankylo.nodeContainer" .) .Values.container) | nindent 6 }}
{{- end }}

{{- define "ankylo.nodeContainer" }}
{{- $name := include "ankylo.name" . }}
{{- $scheme := include "ankylo.scheme" . -}}
{{ include "ankylo.container" . }}
  - name: zones
    mountPath: /etc/zones
    readOnly: true
command: [sh, -euc]
args:
  - |
    trap 'exit 0' TERM # The first process of a container would ignore it.
    # Pods have no zone label before Kubernetes 1.35. On an unlisted machine, keep the volume's last zone.
    for file in "/etc/zones/$MACHINE" /data/zone; do
      [ -n "$ANKYLO_ZONE" ] || [ ! -f "$file" ] || read -r ANKYLO_ZONE <"$file" || true
    done
    [ -z "$ANKYLO_ZONE" ] || echo "$ANKYLO_ZONE" >/data/zone || true
    case $POD_IPS in
      *:*) ANKYLO_LISTEN=[::]:4512{{ if .Values.etcd.enabled }} ANKYLO_ETCD_LISTEN=[::]:2379{{ end }} ;;
    esac
    join={{ $name }}-join.$NAMESPACE.svc
    # A new volume joins any ready member, whose cluster may have begun with other members.
    [ -e /data/node ] || ! deno eval "setTimeout(Deno.exit, 10000, 1);
      await Deno.connect({ hostname: '$join', port: 4513 }); Deno.exit()" 2>/dev/null || FIRST_MEMBERS=
    case ${FIRST_MEMBERS:-} in
      *"$ANKYLO_NAME="*) exec ankylo serve --cluster "$FIRST_MEMBERS"{{ if .Values.bootstrap.firstStart }} --first-start{{ end }} ;;
    esac
    exec ankylo serve --join "$join:4513"
env:
  {{- print (include "ankylo.env" .) (include "ankylo.userEnv" .) | trim | nindent 2 }}
ports:
  - name: api
    containerPort: 4512
  - name: peers
    containerPort: 4513
  {{- if .Values.etcd.enabled }}
  - name: etcd
    containerPort: 2379
  {{- end }}
# ANKYLO_MEMORY_LIMIT changes only when the container starts.
resizePolicy:
  - { resourceName: cpu, restartPolicy: NotRequired }
  - { resourceName: memory, restartPolicy: RestartContainer }
# A pod that is short of CPU has ten minutes to open its port.
startupProbe:
  httpGet: { path: /livez, port: api, scheme: {{ upper $scheme }} }
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 300
  terminationGracePeriodSeconds: 30
livenessProbe:
  httpGet: { path: /livez, port: api, scheme: {{ upper $scheme }} }
  timeoutSeconds: 5
  failureThreshold: 6
  terminationGracePeriodSeconds: 30
# Evictions and rollouts count every ready pod as a voter, so a pod is not ready until its
# replicas vote.
readinessProbe:
  httpGet: { path: /readyz/replicas, port: api, scheme: {{ upper $scheme }} }
  periodSeconds: 2
  timeoutSeconds: 2
# The service still routes requests here briefly after termination begins.
lifecycle:
  preStop:
    sleep:
      seconds: 5
{{- end }}
