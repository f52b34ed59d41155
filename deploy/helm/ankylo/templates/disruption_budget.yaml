# Machine maintenance evicts one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "ankylo.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector:
    {{ include "ankylo.match" . }}
