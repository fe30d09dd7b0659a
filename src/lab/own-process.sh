# shellcheck shell=sh
# Makes this process that of a practice node, and shifts the arguments that it took.
# $1 file for "PID START TIME", written first, so that a half-started node can be found
# $2 how many cgroup folders follow; then those.

pidfile=$1 cgroups=$2
shift 2
umask 022
echo "$$ $(cut -d ' ' -f 22 /proc/$$/stat)" > "$pidfile"
while [ "$cgroups" -gt 0 ]; do
  echo $$ > "$1/cgroup.procs"
  cgroups=$((cgroups - 1))
  shift
done
