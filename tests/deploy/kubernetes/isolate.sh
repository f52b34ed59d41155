#!/usr/bin/env bash
# Usage: isolate.sh COMMAND...
#
# Runs a command in namespaces where a kubelet cannot affect the machine. They have no route out, and contain only
# cgroups that this script made. The root file system and the kernel's settings are read-only. The command finds a
# temporary directory in $KUBE, with a copy of the containerd root $KUBE_IMAGES for each of $KUBE_NODES machines.
set -euo pipefail
controllers=$(grep -v '^0:' /proc/self/cgroup | cut -d: -f2)

clean_up() {
  trap '' INT TERM HUP
  [ -z "$child" ] || kill -9 "$child" 2>/dev/null || :
  wait
  # A cgroup is busy until the kernel has ended its processes.
  for group in "${groups[@]}"; do
    for _ in $(seq 100); do
      find "$group" -depth -type d -delete 2>/dev/null && break
      sleep 0.3
    done
  done
  rm -rf "$KUBE"
}

# The machines share the unpacked layers as hard links, but not containerd's databases.
copy_images() {
  local source=$KUBE_IMAGES
  if [ "$(stat -c %m "$source")" != "$(stat -c %m "$KUBE")" ]; then
    cp -a "$source" "$KUBE/images"
    source=$KUBE/images
  fi
  for node in $(seq -f "$KUBE/node%g" "$KUBE_NODES"); do
    mkdir -p "$node"/{lib,log}
    cp -al "$source" "$node/lib/containerd"
    (cd "$source" && cp --remove-destination --parents ./*/*.db "$node/lib/containerd")
  done
}

# Children of the caller's cgroups become the roots of the cgroup namespace, so the caller's limits still apply.
create_cgroups() {
  for controller in $controllers; do
    parent=/sys/fs/cgroup/${controller#name=}$(grep ":$controller:" /proc/self/cgroup | cut -d: -f3)
    group=$parent/${KUBE##*/}
    mkdir "$group"
    groups+=("$group")
    if [ "$controller" = cpuset ]; then
      for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" >"$group/$file"; done
    fi
    # On a busy machine, the whole cluster would otherwise get the CPU time of one process.
    [ ! -e "$group/cpu.shares" ] || echo 4096 >"$group/cpu.shares"
  done
}

# Mounts a file with the text $2 over the file $1.
substitute() {
  local file
  file=$(mktemp -p "$KUBE")
  echo "$2" >"$file"
  mount --bind "$file" "$1"
}

protect_machine() {
  umount -l /sys
  mount -t sysfs -o ro none /sys
  mount -t tmpfs none /sys/fs/cgroup
  for controller in $controllers; do
    mkdir "/sys/fs/cgroup/${controller#name=}"
    mount -t cgroup -o "${controller/name=/none,name=}" none "/sys/fs/cgroup/${controller#name=}"
  done
  # Only the settings of the private network stay writable. The kubelet insists on the other values.
  mount --bind /proc/sys/net /proc/sys/net
  mount --rbind /proc/sys /proc/sys
  mount -o remount,bind,ro /proc/sys
  for pair in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    substitute "/proc/sys/${pair%=*}" "${pair#*=}"
  done
  mount --bind /dev/null /dev/kmsg
  mount -t tmpfs none /run
  # The command resolves names as a pod does. With systemd-resolved, this file is a link into /run.
  resolver=$(readlink -m /etc/resolv.conf)
  [[ $resolver != /run/* ]] || install -D /dev/null "$resolver"
  substitute "$resolver" $'nameserver 10.244.0.1\nsearch svc.cluster.local cluster.local\noptions ndots:5'
  mount --bind /tmp /tmp
  mount -o remount,bind,ro /
  mount --make-rshared /
}

if [ "$1" = --inside ]; then
  [ $$ = 1 ] || { echo "Not in a new process namespace" >&2; exit 2; }
  shift
  protect_machine
  unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
  export TMPDIR=$KUBE/tmp
  mkdir "$TMPDIR"
  exec "$@"
fi

# TMPDIR may be read-only inside the namespaces.
KUBE=$(mktemp -d -p /tmp ankylo_kube.XXXXXX) child='' groups=()
export KUBE
trap clean_up EXIT
chmod 755 "$KUBE"
copy_images
create_cgroups
(
  for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
  exec setpriv --pdeathsig KILL \
    unshare --net --mount --pid --cgroup --uts --ipc --kill-child --mount-proc bash "$0" --inside "$@"
) <&0 &
child=$!
code=0
wait "$child" || code=$?
child=''
exit "$code"
