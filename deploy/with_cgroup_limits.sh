#!/bin/sh
# Usage: sh with_cgroup_limits.sh COMMAND...
#
# Passes the memory and CPU limits of this cgroup and its ancestors to a node, because Deno opens /proc and /sys only
# with --allow-all. cgroup_memory.ts and cgroup_cpu.ts in server/config visit the same files, and pick the smallest.

# A reload must not end a node that does not listen for signals yet. On a terminal, SIGHUP may mean that it was closed.
case "$* " in
  *"/main.ts serve "* | *"/main.mjs serve "*) [ -t 0 ] || trap '' HUP ;;
esac

limits=
quotas=
[ -r /proc/self/cgroup ] && while IFS=: read -r _ controllers path; do
  case ,$controllers, in
    ,,) top=/sys/fs/cgroup names="memory.max memory.high cpu.max" ;;
    *,memory,*) top=/sys/fs/cgroup/memory names="memory.limit_in_bytes memory.stat" ;;
    *,cpu,*) top=/sys/fs/cgroup/cpu names="cpu.cfs_quota_us cpu.cfs_period_us" ;;
    *) continue ;;
  esac
  while :; do
    for name in $names; do
      [ -r "$top$path/$name" ] && while read -r first second; do
        case $name:$first in
          cpu.*) quotas="$quotas $first $second" ;;
          *:[0-9]*) limits="$limits $first" ;;
          *:hierarchical_memory_limit) limits="$limits $second" ;;
        esac
      done <"$top$path/$name"
    done
    case $path in
      */*) path=${path%/*} ;;
      *) break ;;
    esac
  done
done </proc/self/cgroup

# The smallest limit, up to a size beyond which neither formula below changes anything.
mebibytes=32768
for limit in $limits; do
  [ "$limit" -lt $((mebibytes * 1048576)) ] 2>/dev/null && mebibytes=$((limit / 1048576))
done

# Makes glibc return large buffers to the system as soon as they are freed. By itself, it raises this threshold from
# 128 KiB to as much as 32 MiB, and keeps twice that at the top of a heap.
if [ $mebibytes -lt 32768 ]; then
  threshold=$(((mebibytes > 512 ? mebibytes - 384 : 128) * 1024))
  export MALLOC_MMAP_THRESHOLD_="${MALLOC_MMAP_THRESHOLD_:-$threshold}"
  export MALLOC_TRIM_THRESHOLD_="${MALLOC_TRIM_THRESHOLD_:-$((2 * threshold))}"
fi

# Lowers the priority of V8's helper threads once they exist, as server/config/thread_priority.ts does with more
# permissions. After the exec below, $$ is the node. The formula is that of server/config/memory_plan.ts.
niceness=$((mebibytes / 50 - 10))
[ $niceness -gt 0 ] && case " $* " in
  *" serve "*)
    for _ in 1 2 3 4 5 6 7 8 9 10; do
      sleep 1
      [ -d /proc/$$ ] || break
      names=$(grep -l '^V8 ' /proc/$$/task/*/comm) || continue
      for name in $names; do
        thread=${name%/comm}
        renice $((niceness < 10 ? niceness : 10)) -p "${thread##*/}"
      done
      break
    done </dev/null >/dev/null 2>&1 &
    ;;
esac

# Extends Deno's permission lists with what a unit cannot know: systemd's socket, and the operator's directories.
paths=${NOTIFY_SOCKET:+,$NOTIFY_SOCKET}${ANKYLO_ALLOW_DIRS:+,$ANKYLO_ALLOW_DIRS}
[ -n "$paths" ] && for word; do
  case $word in
    --allow-read=* | --allow-write=*) word=$word$paths ;;
    --allow-env=*) word=$word,NOTIFY_SOCKET ;;
    --allow-net=*) case ${NOTIFY_SOCKET:-} in /*) word=$word,unix:$NOTIFY_SOCKET ;; esac ;;
  esac
  shift
  set -- "$@" "$word"
done

export ANKYLO_CGROUP_LIMITS="$limits"
export ANKYLO_CGROUP_CPU="$quotas"
# Deno raises the soft limit to the hard one when it starts.
ANKYLO_OPEN_FILE_LIMIT=$(ulimit -Hn)
export ANKYLO_OPEN_FILE_LIMIT
exec "$@"
