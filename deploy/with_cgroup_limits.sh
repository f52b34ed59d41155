#!/bin/sh
# Usage: sh with_cgroup_limits.sh COMMAND...
#
# Passes the memory limits of this cgroup and its ancestors to a node, because Deno opens /proc and /sys only with
# --allow-all. server/config/cgroup_memory.ts visits the same files, and picks the smallest limit.

# A reload must not end a node that does not listen for signals yet. On a terminal, SIGHUP may mean that it was closed.
case "$* " in
  *"/main.ts serve "* | *"/main.mjs serve "*) [ -t 0 ] || trap '' HUP ;;
esac

limits=
[ -r /proc/self/cgroup ] && while IFS=: read -r _ controllers path; do
  case ,$controllers, in
    ,,) top=/sys/fs/cgroup names="memory.max memory.high" ;;
    *,memory,*) top=/sys/fs/cgroup/memory names="memory.limit_in_bytes memory.stat" ;;
    *) continue ;;
  esac
  while :; do
    for name in $names; do
      [ -r "$top$path/$name" ] && while read -r first second; do
        case $first in
          [0-9]*) limits="$limits $first" ;;
          hierarchical_memory_limit) limits="$limits $second" ;;
        esac
      done <"$top$path/$name"
    done
    case $path in
      */*) path=${path%/*} ;;
      *) break ;;
    esac
  done
done </proc/self/cgroup

size=large
for limit in $limits; do
  [ "$limit" -lt 1073741824 ] 2>/dev/null && size=small
done

# Makes glibc return large buffers to the system as soon as they are freed.
[ $size = large ] || export MALLOC_MMAP_THRESHOLD_="${MALLOC_MMAP_THRESHOLD_:-131072}"

# Lowers the priority of V8's helper threads once they exist, as server/config/thread_priority.ts does with more
# permissions. After the exec below, $$ is the node. Below 1 GiB, a node waits for them while it collects garbage.
case "$size $* " in
  large*" serve "*)
    for _ in 1 2 3 4 5 6 7 8 9 10; do
      sleep 1
      [ -d /proc/$$ ] || break
      names=$(grep -l '^V8 ' /proc/$$/task/*/comm) || continue
      for name in $names; do
        thread=${name%/comm}
        renice 10 -p "${thread##*/}"
      done
      break
    done </dev/null >/dev/null 2>&1 &
    ;;
esac

export ANKYLO_CGROUP_LIMITS="$limits"
exec "$@"
