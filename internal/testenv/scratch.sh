#!/usr/bin/env bash
# Runs a command with its temporary files in memory, if the machine has 12 GiB to spare and TMPDIR is not set. Tests start thousands of servers,
# and on a disk a quarter of their time goes to creating and syncing files. Tests of power cuts and full disks bring their own file systems.
set -euo pipefail
need=$((12 << 20)) # KiB
free=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 {print $4}' || true)
memory=$(awk '/^MemAvailable/ {print $2}' /proc/meminfo 2>/dev/null || true)
limit=$(cat /sys/fs/cgroup/memory.max 2>/dev/null || echo max)
if [ -n "${TMPDIR:-}" ] || ((${free:-0} < need || ${memory:-0} < need)) || grep -q ' /dev/shm .*noexec' /proc/mounts ||
  { [ "$limit" != max ] && ((limit >> 10 < need)); }; then
  exec "$@"
fi

# Go caches the results of tests by TMPDIR, so each clone has a fixed name. Another run in the same clone gets a name of its own.
dir=/dev/shm/mdb$(pwd | cksum | cut -d' ' -f1)
mkdir "$dir" 2>/dev/null || dir=$(mktemp -d /dev/shm/mdbXXXXXX)
trap 'rm -rf "$dir"' EXIT
chmod 1777 "$dir" # PostgreSQL runs as another user
TMPDIR=$dir "$@"
