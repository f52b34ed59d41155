{{- define "ankylo.name" -}}
{{- if not (hasKey . "fullName") }}
  {{- $_ := set . "fullName" (or .Values.fullnameOverride (include "ankylo.defaultName" .)) }}
{{- end }}
{{- .fullName }}
{{- end }}

{{/*
0.4.0 ignored aliases, and later releases name a new installation after its alias. The wrong name would start an empty
cluster, so an alias gets a name only if the objects in the namespace leave no doubt.
*/}}
{{- define "ankylo.defaultName" -}}
{{- $plain := print .Release.Name (contains "ankylo" .Release.Name | ternary "" "-ankylo") }}
{{- $aliased := print .Release.Name "-" (lower .Chart.Name | replace "_" "-") }}
{{- if or (eq .Chart.Name "ankylo") (eq $plain $aliased) }}
  {{- $plain }}
{{- else }}
  {{- $plainSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $plain }}
  {{- $aliasedSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $aliased }}
  {{- $annotations := dig "metadata" "annotations" dict $plainSet }}
  {{- $ownsPlain := and (eq (get $annotations "meta.helm.sh/release-name") .Release.Name) (has (get $annotations "ankylo/alias") (list "" .Chart.Name)) }}
  {{- /* A cluster returns a list even if it has no items, but `helm template` gets nothing. */}}
  {{- $claims := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
  {{- $mayHavePlain := or $plainSet (not $claims) }}
  {{- range $claims.items }}
    {{- if regexMatch (printf "^data-%s-[0-9]+$" $plain) .metadata.name }}{{ $mayHavePlain = true }}{{ end }}
  {{- end }}
  {{- if and $ownsPlain (not $aliasedSet) }}
    {{- $plain }}
  {{- else }}
    {{- if or $ownsPlain (and $mayHavePlain (not $aliasedSet)) }}
      {{- fail (printf "Cannot tell which volumes belong to the alias %s. Set %s.fullnameOverride to %s to keep a cluster first installed with 0.4.0 or without the alias, or to %s for a later or new one. `kubectl get statefulset,pvc` shows the names in use" .Chart.Name .Chart.Name $plain $aliased) }}
    {{- end }}
    {{- $aliased }}
  {{- end }}
{{- end }}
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
http{{ if include "ankylo.tlsSecret" . }}s{{ end }}
{{- end }}

{{/* The name of the certificate's Secret, or nothing without TLS. Reused values can lack `tls.enabled`. */}}
{{- define "ankylo.tlsSecret" -}}
{{- if dig "enabled" true .Values.tls }}
  {{- .Values.tls.secretName | default (print (include "ankylo.name" .) "-certificate") }}
{{- end }}
{{- end }}

{{- define "ankylo.generatesCertificate" -}}
{{- if and (include "ankylo.tlsSecret" .) (not .Values.tls.secretName) }}true{{ end }}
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
        {{- /* A restore runs before the generated Secret exists, and needs no certificate. */}}
        {{- with and (not .isRestore) (include "ankylo.tlsSecret" .) }}
        - secret:
            name: {{ quote . }}
            items:
              {{- range list "tls.crt" "tls.key" "ca.crt" }}
              - key: {{ . }}
                path: tls/{{ . }}
              {{- end }}
        {{- end }}
        {{- if and (not .isRestore) (include "ankylo.jwtIssuers" .) }}
        {{- include "ankylo.jwtSources" . | nindent 8 }}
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
