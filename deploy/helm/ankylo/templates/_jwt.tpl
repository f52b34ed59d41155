{{/* The nodes' --jwt-issuers-file; empty without issuers. Reused values of 0.6.0 have no `jwt`. */}}
{{- define "ankylo.jwtIssuers" }}
{{- $apiServer := dict "keys" "https://kubernetes.default.svc/openid/v1/jwks" "caFile" "kubernetes/ca.crt" "tokenFile" "kubernetes/token" }}
{{- $issuers := list }}
{{- range (.Values.jwt | default dict).issuers }}
{{- $issuers = append $issuers (hasKey . "keys" | ternary . (merge (dict) . $apiServer)) }}
{{- end }}
{{- with $issuers }}{{ toJson . }}{{ end }}
{{- end }}

{{/* The sources of /etc/ankylo/jwt. The rules are in the pod's annotation, so a change restarts the pods. */}}
{{- define "ankylo.jwtSources" -}}
- downwardAPI:
    items:
      - path: jwt/issuers.json
        fieldRef:
          fieldPath: metadata.annotations['ankylo/jwt-issuers']
{{- $usesApiServer := false }}
{{- range .Values.jwt.issuers }}
{{- $usesApiServer = or $usesApiServer (not (hasKey . "keys")) }}
{{- end }}
{{- if $usesApiServer }}
# By default, every service account may read the API server's public keys.
- serviceAccountToken:
    path: jwt/kubernetes/token
- configMap:
    name: kube-root-ca.crt
    items:
      - key: ca.crt
        path: jwt/kubernetes/ca.crt
{{- end }}
{{- end }}
