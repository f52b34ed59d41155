{{- if .Values.zoneLookup }}
{{- $zones := dict }}
{{- range (lookup "v1" "Node" "" "").items }}
{{- $zone := dig "metadata" "labels" "topology.kubernetes.io/zone" "" . }}
{{- if $zone }}{{ $_ := set $zones .metadata.name $zone }}{{ end }}
{{- end }}
{{- if $zones -}}
# The zone of each machine.
apiVersion: v1
kind: ConfigMap
{{ include "ankylo.metadata" (list . "-zones") }}
data:
  {{- toYaml $zones | nindent 2 }}
{{- end }}
{{- end }}
