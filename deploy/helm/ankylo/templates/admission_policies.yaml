{{- if .Values.admissionPolicy }}
{{- $name := include "ankylo.name" . }}
{{- $waiting := "The rollout waits until POD is ready, to keep the quorum. See `kubectl describe pod POD`. If it needs the new template, run `kubectl delete pod POD`" }}
{{- $suffix := .Values.plainManifest | ternary "" (print "." .Release.Namespace) -}}
# Kubernetes counts pods, but a quorum counts members. This refuses to drop the pod of a member.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-scale{{ $suffix }}
  labels:
    app.kubernetes.io/component: policy
spec:
  paramKind:
    apiVersion: v1
    kind: Pod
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
    - expression: object.spec.?replicas.orValue(0) >= 3
      message: >-
        Cannot lower replicas below 3. To stop the whole cluster, delete the StatefulSet or uninstall
        the release; the volumes are kept
    - expression: >-
        int(params.metadata.labels['apps.kubernetes.io/pod-index']) < object.spec.?replicas.orValue(0) ||
        params.metadata.labels[?'ankylo/removed'].orValue('') == 'true'
      messageExpression: >-
        '{{ include "ankylo.removalAdvice" . }}'
        .replace('POD', params.metadata.name)
---
# A rollout ignores the disruption budget, and unready pods with lower numbers. This makes it wait.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-rollout{{ $suffix }}
  labels:
    app.kubernetes.io/component: policy
spec:
  paramKind:
    apiVersion: v1
    kind: Pod
  {{- include "ankylo.rolloutMatch" . | nindent 2 }}
  validations:
    - expression: oldObject.metadata.labels[?'ankylo/removed'].orValue('') != 'true'
      messageExpression: >-
        'POD is labelled as removed, but is still ready. It stops after `ankylo remove POD`'
        .replace('POD', oldObject.metadata.name)
    - expression: >-
        !has(params.metadata.deletionTimestamp) &&
        params.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
      messageExpression: >-
        '{{ $waiting }}'
        .replace('POD', params.metadata.name)
---
# The controller can recreate one pod and delete the next before the rollout policy sees the new pod.
# This one counts the ready pods with lower numbers, so it also notices a pod that does not exist.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-endpoints{{ $suffix }}
  labels:
    app.kubernetes.io/component: policy
spec:
  paramKind:
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
  {{- include "ankylo.rolloutMatch" . | nindent 2 }}
  variables:
    - name: index
      expression: int(oldObject.metadata.labels['apps.kubernetes.io/pod-index'])
    - name: ready
      expression: >-
        !has(params.endpoints) || dyn(params.endpoints) == null ? [] :
        params.endpoints.filter(e, e.conditions.ready && e.targetRef.name.matches('^{{ $name }}-[0-9]+$'))
    - name: lower
      expression: variables.ready.map(e, int(e.targetRef.name.replace('{{ $name }}-', ''))).filter(i, i < variables.index)
    - name: missing
      expression: (variables.lower + [-1]).map(i, i + 1).filter(i, !(i in variables.lower)).min()
  validations:
    - expression: >-
        !variables.ready.exists(e, e.targetRef.uid == oldObject.metadata.uid) ||
        variables.missing == variables.index
      messageExpression: >-
        '{{ $waiting }}'
        .replace('POD', '{{ $name }}-' + string(variables.missing))
{{- range list "scale" "rollout" "endpoints" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-{{ . }}{{ $suffix }}
  labels:
    app.kubernetes.io/component: policy
spec:
  policyName: {{ $name }}-{{ . }}{{ $suffix }}
  validationActions: [Deny]
  {{- if not $.Values.plainManifest }}
  matchResources:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}
  {{- end }}
  # The policy must hold with each of these objects, in the request's namespace, as `params`.
  paramRef:
    parameterNotFoundAction: Allow
    selector:
      matchLabels:
        {{- if eq . "endpoints" }}
        kubernetes.io/service-name: {{ $name }}-join
        {{- else }}
        {{ include "ankylo.label" $ }}
      matchExpressions:
        - key: apps.kubernetes.io/pod-index
          operator: Exists
        {{- end }}
{{- end }}
{{- end }}

{{- /* Selects the deletions of ready pods by the StatefulSet controller. */}}
{{- define "ankylo.rolloutMatch" -}}
matchConstraints:
  objectSelector:
    matchLabels:
      {{ include "ankylo.label" . }}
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
{{- end }}
