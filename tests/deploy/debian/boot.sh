#!/bin/sh
# Usage: sh boot.sh DIRECTORY, as the first process of new mount, PID, network, IPC, UTS and cgroup namespaces.
#
# Boots systemd in a root that lives in memory. It has the host's programs, but none of its units, settings or data.
# DIRECTORY appears there as /media, read-only.
set -eu
umask 022
cd "$1"
mkdir root
mount -t tmpfs -o mode=755 none root
cd root
mkdir -p usr .upper .work .old etc/systemd/system dev proc sys run root media mnt opt srv var/lib/dpkg var/log
mkdir -m 1777 tmp var/tmp
mount -t overlay -o lowerdir=/usr,upperdir=.upper,workdir=.work none usr
for name in bin sbin lib lib64; do ln -s "usr/$name" "$name"; done
mount --bind -o ro .. media

mount -t proc none proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none dev
for name in null zero full random urandom tty; do cp -a "/dev/$name" dev; done
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 none dev/pts
ln -s pts/ptmx dev/ptmx

echo root:x:0:0::/root:/bin/sh >etc/passwd
echo root:x:0: >etc/group
touch etc/login.defs var/lib/dpkg/status
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
for name in system system-generators; do mount -t tmpfs -o mode=755 none "usr/lib/systemd/$name"; done
for name in sysinit basic multi-user; do
  printf '[Unit]\nDescription=%s\n' "$name" >"usr/lib/systemd/system/$name.target"
done
printf '[Manager]\nDefaultStandardOutput=null\n' >etc/systemd/system.conf

ip link set lo up
pivot_root . .old
umount -l /.old
mount --make-rshared /
exec setpriv --bounding-set -sys_module,-sys_time,-sys_boot,-sys_rawio \
  env -i container=test /usr/lib/systemd/systemd --unit=multi-user.target
