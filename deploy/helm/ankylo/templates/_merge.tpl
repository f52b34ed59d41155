{{/* Takes YAML and a patch. Without a patch, the text keeps its comments. */}}
{{- define "ankylo.patched" }}
  {{- if last . }}
    {{- $object := first . | fromYaml }}
    {{- include "ankylo.merge" (list $object (last . | deepCopy)) }}
    {{- toYaml $object }}
  {{- else }}{{ first . }}{{ end }}
{{- end }}

{{/* Merges the second map into the first. Helm's own merge would replace lists, such as the volumes. */}}
{{- define "ankylo.merge" }}
  {{- $base := first . }}
  {{- range $key, $new := last . }}
    {{- $old := get $base $key }}
    {{- if kindIs "invalid" $new }}
      {{- $_ := unset $base $key }}
    {{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
      {{- include "ankylo.merge" (list $old $new) }}
    {{- else if and (kindIs "slice" $old) (kindIs "map" (first $old)) }}
      {{- $id := eq $key "volumeMounts" | ternary "mountPath" "name" }}
      {{- range $item := $new }}
        {{- $match := dict }}
        {{- range $old }}
          {{- if and (get . $id) (eq (get . $id) (get $item $id)) }}{{ $match = . }}{{ end }}
        {{- end }}
        {{- if not $match }}{{ $old = append $old $match }}{{ end }}
        {{- include "ankylo.merge" (list $match $item) }}
      {{- end }}
      {{- $_ := set $base $key $old }}
    {{- else }}
      {{- $_ := set $base $key $new }}
    {{- end }}
  {{- end }}
{{- end }}
