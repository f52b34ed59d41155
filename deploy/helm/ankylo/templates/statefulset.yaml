{{- include "ankylo.checkValues" . }}
{{- include "ankylo.checkInstallation" . }}
{{- $name := include "ankylo.name" . }}
{{- $scheme := include "ankylo.scheme" . -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "ankylo.metadata" (list . "") }}
  {{- if not .Values.plainManifest }}
  # The next upgrade compares its values with this.
  annotations:
    ankylo/storage: {{ toJson .Values.storage | quote }}
  {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  # No pod is ready before a majority is running.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- if .Values.admissionPolicy }}
    type: RollingUpdate
    # With an explicit partition, a pod that you delete in a stalled rollout gets the new template.
    rollingUpdate:
      partition: 0
    {{- else }}
    type: OnDelete
    {{- end }}
  # A replaced pod has a new address. A rollout waits until DNS caches have dropped the old one.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{ include "ankylo.label" . }}
  template:
    metadata:
      labels:
        {{ include "ankylo.label" . }}
      annotations:
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "4512" "prometheus.io/scheme" $scheme }}
        {{- mergeOverwrite $scrape (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      # One pod per machine, in different zones where possible.
      affinity:
        podAntiAffinity:
          {{- $preferred := list "topology.kubernetes.io/zone" }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{ include "ankylo.label" . }}
          {{- else }}
          {{- $preferred = append $preferred "kubernetes.io/hostname" }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range $preferred }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels:
                    {{ include "ankylo.label" $ }}
            {{- end }}
      terminationGracePeriodSeconds: 300
      {{- include "ankylo.pod" . | nindent 6 }}
        - name: zones
          configMap:
            name: {{ $name }}-zones
            optional: true
      containers:
        - name: ankylo
          {{- include "ankylo.container" . | nindent 10 }}
            - name: zones
              mountPath: /etc/zones
              readOnly: true
          command: [sh, -euc]
          args:
            - |
              # Pods have no zone label before Kubernetes 1.35. On an unlisted machine, keep the volume's last zone.
              for file in "/etc/zones/$MACHINE" /data/zone; do
                [ -n "$ANKYLO_ZONE" ] || [ ! -f "$file" ] || read -r ANKYLO_ZONE <"$file" || true
              done
              [ -z "$ANKYLO_ZONE" ] || echo "$ANKYLO_ZONE" >/data/zone || true
              unset ANKYLO_TLS_CA # Only the CLI uses it.
              case $ANKYLO_NAME in
                *-[012]) [ -z "${FIRST_MEMBERS:-}" ] || exec ankylo serve --cluster "$FIRST_MEMBERS" ;;
              esac
              exec ankylo serve --join "{{ $name }}-join.$NAMESPACE.svc:4513"
          env:
            {{- print (include "ankylo.env" .) (include "ankylo.userEnv" .) | nindent 12 }}
          ports:
            - name: api
              containerPort: 4512
            - name: peers
              containerPort: 4513
            {{- if .Values.etcd.enabled }}
            - name: etcd
              containerPort: 2379
            {{- end }}
          # A pod that is short of CPU has ten minutes to open its port.
          startupProbe:
            httpGet:
              path: /livez
              port: api
              scheme: {{ upper $scheme }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet:
              path: /livez
              port: api
              scheme: {{ upper $scheme }}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # Evictions and rollouts count every ready pod as a voter, so a pod is not ready until its
          # replicas vote.
          readinessProbe:
            httpGet:
              path: /readyz/replicas
              port: api
              scheme: {{ upper $scheme }}
            periodSeconds: 2
            timeoutSeconds: 2
          # The service still routes requests here briefly after termination begins.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "ankylo.claimSpec" . | nindent 8 }}
