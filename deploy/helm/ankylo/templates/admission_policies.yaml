{{- if .Values.admissionPolicy }}
{{- $name := include "ankylo.name" . }}
{{- range list "scale" "rollout" }}
{{- $policy := printf "%s-%s.%s" $name . $.Release.Namespace }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels:
    app.kubernetes.io/component: policy
spec:
  paramKind:
    apiVersion: v1
    kind: Pod
  {{- if eq . "scale" }}
  # Kubernetes counts pods, but a quorum counts members. This refuses to drop the pod of a member.
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ $name }}]
  matchConditions:
    - name: fewer-replicas
      expression: oldObject == null || object.spec.?replicas.orValue(0) < oldObject.spec.?replicas.orValue(0)
  validations:
    # Zero stops the whole cluster, and a pending pod has never run.
    - expression: >-
        object.spec.?replicas.orValue(0) == 0 || params.status.phase == 'Pending' ||
        int(params.metadata.labels['apps.kubernetes.io/pod-index']) < object.spec.?replicas.orValue(0) ||
        params.metadata.labels[?'ankylo/removed'].orValue('') == 'true'
      messageExpression: >-
        '{{ include "ankylo.removalAdvice" $ }}'
        .replace('POD', params.metadata.name)
  {{- else }}
  # A rollout ignores the disruption budget, and unready pods with lower numbers. This makes it wait.
  matchConstraints:
    objectSelector:
      {{ include "ankylo.match" $ }}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [pods]
  matchConditions:
    # The StatefulSet controller has its own account only in some clusters. Unlike kubectl, the garbage
    # collector and the namespace controller, it sends no propagation policy.
    - name: by-the-controller
      expression: >-
        request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller' ||
        !has(request.options.propagationPolicy)
    - name: in-service
      expression: >-
        'apps.kubernetes.io/pod-index' in oldObject.metadata.labels &&
        !has(oldObject.metadata.deletionTimestamp) && oldObject.status.phase == 'Running' &&
        oldObject.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True') &&
        !oldObject.status.conditions.exists(c, c.type == 'DisruptionTarget' && c.status == 'True')
  validations:
    - expression: oldObject.metadata.labels[?'ankylo/removed'].orValue('') != 'true'
      messageExpression: >-
        'POD is labelled as removed, but is still ready. It stops after `ankylo remove POD`'
        .replace('POD', oldObject.metadata.name)
    # Scaling to zero deletes ready pods beside terminating ones.
    - expression: >-
        has(params.metadata.deletionTimestamp) ||
        params.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
      messageExpression: >-
        'The rollout waits until POD is ready, to keep the quorum. See `kubectl describe pod POD`. If it needs the new template, run `kubectl delete pod POD`'
        .replace('POD', params.metadata.name)
  {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels:
    app.kubernetes.io/component: policy
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}
  # The policy must hold with each of these objects, in the request's namespace, as `params`.
  paramRef:
    parameterNotFoundAction: Allow
    selector:
      {{ include "ankylo.match" $ }}
      matchExpressions:
        - key: apps.kubernetes.io/pod-index
          operator: Exists
{{- end }}
{{- end }}
