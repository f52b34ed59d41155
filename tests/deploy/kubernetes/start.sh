#!/usr/bin/env bash
# Usage: isolate.sh bash start.sh COMMAND...
#
# Starts Kubernetes, and runs a command with kubectl and Helm configured for it. The daemons write their logs to
# $KUBE, and end with the namespaces. $CNI_PATH is the directory of the network plugins, and $KUBE_DNS_SECONDS is the
# cache time of DNS. $KUBE_NETWORKS has one word for each machine: ipv4, ipv6 or dual.
set -euo pipefail
[ $$ = 1 ] && [ -d "${KUBE:-}" ] || { echo "Run this script through isolate.sh" >&2; exit 2; }
host=10.244.0.1 host6=fd00:244::1

await() {
  local end=$((SECONDS + 900))
  until "$@" >/dev/null 2>&1; do
    if [ "$SECONDS" -gt "$end" ]; then
      echo "Kubernetes did not start: $* keeps failing"
      tail -n 4 "$KUBE"/*.log
      exit 2
    fi
    sleep 0.5
  done
}

daemon() { GOGC=400 "$@" >>"$KUBE/$1${node:-}.log" 2>&1 & }

create_network() {
  ip link set lo up
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip addr add $host/16 dev cni0
  ip link set cni0 up
  ip route add 10.96.0.0/24 dev cni0
  echo 1 >/proc/sys/net/ipv4/ip_forward
  ip addr add $host6/64 dev cni0 nodad
  ip route add fd00:96::/112 dev cni0
  echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
}

# Prints the network of a machine's pods. $1 is ipv4, ipv6 or dual.
pod_network() {
  local ranges=() routes=() IFS=,
  [ "$1" = ipv6 ] || ranges+=('[{"subnet": "10.244.0.0/16"}]') routes+=('{"dst": "10.96.0.0/24"}')
  [ "$1" = ipv4 ] || ranges+=('[{"subnet": "fd00:244::/64"}]') routes+=('{"dst": "fd00:96::/112"}')
  cat <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "hairpinMode": true,
  "ipam": {"type": "host-local", "ranges": [${ranges[*]}], "routes": [${routes[*]}], "dataDir": "$KUBE/ipam"}
}]}
END
}

start_api_server() {
  token=$(openssl rand -hex 16)
  (umask 077 && touch tokens config)
  echo "$token,admin,1,system:masters" >tokens
  # Deno refuses a CA's certificate as that of a server.
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=kube \
    -addext basicConstraints=critical,CA:false \
    -addext subjectAltName=IP:$host,IP:10.96.0.1,DNS:kubernetes.default.svc 2>/dev/null
  cat >config <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://$host:21443", certificate-authority: $KUBE/cert}}]
users: [{name: test, user: {token: "$token"}}]
END
  daemon etcd --data-dir store --unsafe-no-fsync --listen-peer-urls http://127.0.0.1:21380 \
    --{listen,advertise}-client-urls=http://127.0.0.1:21379
  daemon kube-apiserver --etcd-servers http://127.0.0.1:21379 --advertise-address $host --secure-port 21443 \
    --tls-cert-file cert --tls-private-key-file key --token-auth-file tokens --authorization-mode RBAC \
    --service-cluster-ip-range 10.96.0.0/24,fd00:96::/112 --kubelet-preferred-address-types InternalIP \
    --enable-priority-and-fairness=false --profiling=false \
    --enable-admission-plugins PodNodeSelector --service-account-{key-file=cert,signing-key-file=key} \
    --service-account-issuer https://kubernetes.default.svc.cluster.local
  await curl -f --cacert cert -H "Authorization: Bearer $token" https://$host:21443/readyz
}

start_controllers() {
  daemon kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 --root-ca-file cert \
    --use-service-account-credentials --service-account-private-key-file key --flex-volume-plugin-dir /run/plugins
  daemon kube-scheduler --kubeconfig config --leader-elect=false --secure-port 0
  daemon kube-proxy --kubeconfig config --proxy-mode nftables --hostname-override node1 --oom-score-adj 0 \
    --conntrack-{max-per-core,tcp-timeout-established,tcp-timeout-close-wait}=0
  cat >Corefile <<END
. {
  bind $host $host6
  cache $KUBE_DNS_SECONDS
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG
    ttl $KUBE_DNS_SECONDS
  }
  template ANY ANY . {
    match ^(?:[^.]+\.){1,2}$ \.svc\.$
    rcode NXDOMAIN
    fallthrough
  }
}
END
  daemon coredns
}

# A machine is a kubelet and a containerd with their own mounts. Each is a zone, so that a drain never forces two
# pods of a release into one.
start_machines() {
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:test"
restrict_oom_score_adj = true
cni = { bin_dir = "$CNI_PATH", conf_dir = "/var/lib/networks" }
END
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
protectKernelDefaults: true
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
failSwapOn: false
healthzPort: 0
resolvConf: ""
clusterDomain: cluster.local
volumePluginDir: /run/plugins
makeIPTablesUtilChains: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
END
  export -f await daemon
  local number=0
  for network in $KUBE_NETWORKS; do
    mkdir "node$((++number))/lib/networks"
    pod_network "$network" >"node$number/lib/networks/pods.conflist"
    if [ "$network" = ipv6 ]; then dns=$host6; else dns=$host; fi
    node=$number host=$host dns=$dns network=$network unshare --mount --propagation slave bash -ec '
      mount --bind node$node/lib /var/lib
      mount --bind node$node/log /var/log
      mount -t tmpfs none /run
      mount --make-rshared /
      daemon containerd --config containerd.toml
      await test -S /run/containerd/containerd.sock
      daemon kubelet --config kubelet.yaml --kubeconfig config --hostname-override node$node --node-ip $host \
        --port $((21250 + node)) --node-labels topology.kubernetes.io/zone=zone$node,network=$network \
        --cluster-dns $dns --housekeeping-interval 60s' &
  done
}

# Every machine can mount every volume, as with network disks. A volume is used once.
create_volumes() {
  for name in v{1..40}; do
    mkdir -p "volumes/$name"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $name}
spec:
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $KUBE/volumes/$name}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
END
  done | kubectl create -f - >/dev/null
}

project=$PWD
cd "$KUBE"
unset "${!HELM_@}"
export KUBECONFIG=$KUBE/config KUBECACHEDIR=$KUBE/cache HELM_{CACHE,CONFIG,DATA}_HOME=$KUBE/helm ANKYLO_TEST_KUBERNETES=$host
create_network
start_api_server
start_controllers
start_machines
create_volumes
await kubectl wait --for condition=Ready --timeout 20s $(seq -f node/node%g "$KUBE_NODES")
await kubectl get serviceaccount default
# All containers together would otherwise get the CPU time of one daemon.
for file in /sys/fs/cgroup/cpu*/cpu.shares; do
  mkdir -p "${file%/*}/k8s.io"
  echo 16384 >"${file%/*}/k8s.io/cpu.shares"
done
echo "Kubernetes started in $SECONDS s"
cd "$project"
# This shell remains the first process, which reaps orphans.
code=0
"$@" || code=$?
echo "Kubernetes ran for $SECONDS s, and used $(($(cat /sys/fs/cgroup/*cpuacct*/cpuacct.usage) / 10 ** 9)) CPU seconds"
exit "$code"
