# Three data nodes on Kubernetes 1.30 or later, with three machines or more. First push the image of
# deploy/Dockerfile to your registry and name it below. Then create the secrets and deploy:
#
#   kubectl create secret generic ankylo --from-literal=tokens=$(openssl rand -hex 32) \
#     --from-literal=secret=$(openssl rand -hex 32)
#   kubectl apply -f deploy/kubernetes/ankylo.yaml
#
# Clients use http://ankylo:4512 with a token. Additional replicas join automatically.
#
# To scale down, remove the last member, then its pod, then its volume claim. A removed member cannot
# start again, so a claim that is kept would crash the pod of the next scale-up:
#
#   kubectl exec ankylo-0 -- ankylo remove ankylo-3
#   kubectl scale statefulset ankylo --replicas=3
#   kubectl delete pvc data-ankylo-3

# Peer discovery, including pods that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  name: ankylo-peers
  labels: &labels
    app.kubernetes.io/name: ankylo
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: peers
      port: 4513
---
# Clients reach any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: ankylo
  labels: &labels
    app.kubernetes.io/name: ankylo
spec:
  selector: *labels
  ports:
    - name: api
      port: 4512
---
# Machine maintenance evicts one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ankylo
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ankylo
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ankylo
  labels: &labels
    app.kubernetes.io/name: ankylo
spec:
  replicas: 3
  serviceName: ankylo-peers
  # Deleting claims automatically would destroy the data on a scale to zero.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  # Bootstrap needs all initial members to be running.
  podManagementPolicy: Parallel
  # A replaced pod has a new address, and DNS caches the old one for 30 s. A rolling upgrade waits until all
  # members can resolve it.
  minReadySeconds: 30
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "4512"
    spec:
      # One pod per machine, in different zones where possible.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: &selector
                matchLabels: *labels
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: *selector
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1993
        runAsGroup: 1993
        fsGroup: 1993
        # Preserves the owner-only modes of the data files.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ankylo
          image: ankylo:latest
          command: [sh, -euc]
          args:
            - |
                case $ANKYLO_NAME in
                  ankylo-[012]) exec ankylo serve --cluster "$FIRST_MEMBERS" ;;
                  *) exec ankylo serve --join ankylo-0.ankylo-peers:4513 ;;
                esac
          env:
            - name: FIRST_MEMBERS
              value: "ankylo-0=ankylo-0.ankylo-peers:4513,\
                ankylo-1=ankylo-1.ankylo-peers:4513,\
                ankylo-2=ankylo-2.ankylo-peers:4513"
            - name: ANKYLO_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ANKYLO_LISTEN
              value: 0.0.0.0:4512
            - name: ANKYLO_ADVERTISE
              value: http://$(ANKYLO_NAME).ankylo-peers:4512
            - name: ANKYLO_PEER_ADVERTISE
              value: $(ANKYLO_NAME).ankylo-peers:4513
            # A subdirectory, because the volume's root can contain other files.
            - name: ANKYLO_DATA_DIR
              value: /data/node
            # In bytes. Not every container runtime lets a process find its own limit.
            - name: ANKYLO_MEMORY_LIMIT
              valueFrom:
                resourceFieldRef:
                  resource: limits.memory
            - name: ANKYLO_ACCESS_TOKEN_FILE
              value: /etc/ankylo/tokens
            - name: ANKYLO_CLUSTER_SECRET_FILE
              value: /etc/ankylo/secret
          ports:
            - name: api
              containerPort: 4512
            - name: peers
              containerPort: 4513
          # With TLS, add `scheme: HTTPS` to both.
          livenessProbe:
            httpGet:
              path: /livez
              port: api
            initialDelaySeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The disruption budget and rolling updates count every ready pod as a voter, so a pod that has
          # started is not ready until its replicas vote.
          readinessProbe:
            httpGet:
              path: /readyz/replicas
              port: api
            periodSeconds: 2
            timeoutSeconds: 2
          # The service still routes requests here briefly after termination begins.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: keys
              mountPath: /etc/ankylo
              readOnly: true
            - name: scratch
              mountPath: /tmp
      volumes:
        - name: keys
          secret:
            secretName: ankylo
            defaultMode: 0440
        - name: scratch
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
