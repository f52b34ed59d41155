{{/* 0.4.0 ignored aliases, so an alias keeps the StatefulSet that it installed without its name. */}}
{{- define "ankylo.name" -}}
{{- if not (hasKey . "defaultName") }}
  {{- $plain := include "ankylo.unaliasedName" . }}
  {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $plain | dig "metadata" "annotations" dict }}
  {{- $isOwn := and (eq (get $live "meta.helm.sh/release-name") .Release.Name) (has (get $live "ankylo/alias") (list "" .Chart.Name)) }}
  {{- $_ := set . "defaultName" (or $isOwn (eq .Chart.Name "ankylo") | ternary $plain (print .Release.Name "-" (lower .Chart.Name | replace "_" "-"))) }}
{{- end }}
{{- .Values.fullnameOverride | default .defaultName }}
{{- end }}

{{- define "ankylo.unaliasedName" -}}
{{ .Release.Name }}{{ if not (contains "ankylo" .Release.Name) }}-ankylo{{ end }}
{{- end }}

{{/* A selector is immutable, and the first manifest had only this label. So its value identifies the release. */}}
{{- define "ankylo.label" -}}
app.kubernetes.io/name: {{ include "ankylo.name" . }}
{{- end }}

{{- define "ankylo.match" -}}
matchLabels: { {{ include "ankylo.label" . }} }
{{- end }}

{{/* The metadata of a namespaced object. Takes the context and a suffix for the name. */}}
{{- define "ankylo.metadata" -}}
{{- $ := first . -}}
metadata:
  name: {{ include "ankylo.name" $ }}{{ last . }}
  {{- if not $.Values.plainManifest }}
  namespace: {{ quote $.Release.Namespace }}
  {{- end }}
  labels:
    {{ include "ankylo.label" $ }}
{{- end }}

{{- define "ankylo.scheme" -}}
http{{ if .Values.tls.secretName }}s{{ end }}
{{- end }}

{{/* Quotes a variable or an argument. Kubernetes would expand $(NAME) in it, and reduce $$ to $. */}}
{{- define "ankylo.literal" -}}
{{ kindIs "string" . | ternary . (toJson .) | replace "$" "$$" | toJson }}
{{- end }}

{{- define "ankylo.userEnv" -}}
{{- range $name, $value := .Values.env }}
{{- if not (kindIs "invalid" $value) }}
- name: {{ quote $name }}
  value: {{ include "ankylo.literal" $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "ankylo.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size }}
{{- end }}

{{/* What the nodes' pods share with that of a restore. It ends inside the list of volumes. */}}
{{- define "ankylo.pod" -}}
{{- range $field := list "serviceAccountName" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{- dict $field . | toYaml }}
{{ end }}
{{- end }}
{{- with .Values.image.pullSecrets -}}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{ end -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- range $field, $value := dict "runAsUser" "userId" "runAsGroup" "groupId" "fsGroup" "groupId" }}
  {{- /* The reused values of 0.4.0 have no IDs. */}}
  {{- $id := hasKey $.Values $value | ternary (get $.Values $value) 1993 }}
  {{- if ne (toString $id) "auto" }}
  {{ $field }}: {{ int64 $id }}
  {{- end }}
  {{- end }}
  # Preserves the owner-only modes of the data files.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
volumes:
  - name: secrets
    projected:
      defaultMode: 288 # 0440
      sources:
        - secret:
            name: {{ .Values.secretName | default (include "ankylo.name" .) | toYaml }}
        {{- with .Values.tls.secretName }}
        - secret:
            name: {{ quote . }}
            items:
              {{- range list "tls.crt" "tls.key" "ca.crt" }}
              - key: {{ . }}
                path: tls/{{ . }}
              {{- end }}
        {{- end }}
  - name: scratch
    emptyDir: {}
  {{- with .Values.archive.claimName }}
  - name: backup
    persistentVolumeClaim:
      claimName: {{ quote . }}
  {{- end }}
{{- end }}

{{/* Likewise for the container. It ends inside the list of mounts. */}}
{{- define "ankylo.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | toYaml }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- with .Values.archive.secretName }}
envFrom:
  - secretRef:
      name: {{ quote . }}
{{- end }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
volumeMounts:
  - name: data
    mountPath: /data
  # The image can read secrets only below this directory.
  - name: secrets
    mountPath: /etc/ankylo
    readOnly: true
  - name: scratch
    mountPath: /tmp
  {{- if .Values.archive.claimName }}
  - name: backup
    mountPath: /backup
  {{- end }}
{{- end }}

{{/* The refusal of a scale-down, for Helm and the admission policy. POD stands for the surplus pod. */}}
{{- define "ankylo.removalAdvice" -}}
Cannot lower replicas: POD may still be a member of the cluster. Keep the current replicas, or first run `kubectl exec {{ include "ankylo.name" . }}-0 -- ankylo remove POD` and then `kubectl label pod POD ankylo/removed=true`
{{- end }}
