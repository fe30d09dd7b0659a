# shellcheck shell=sh
# Stops pod sandboxes, one after the other, by ending the process that holds each. The kubelet sees it, lets the containers end as their
# owners wish (preStop, SIGTERM, grace period), and makes a new sandbox. `crictl stopp` would kill them at once, and often make the
# kubelet start them twice. Changes the node.
# $1: seconds between two of them, because pods that start together delay each other. Others: their ids.
# `!ID`: kills the containers at once. Of a Job, a program that ends gracefully would count as done.
# Says why one could not be stopped, and goes on with the next.

pause=$1
shift
for id; do
  case $id in
    !*) id=${id#!} pid='' ;;
    *) pid=$(timeout 20 k3s crictl --timeout=20s inspectp -o go-template --template '{{.info.pid}}' "$id" 2>/dev/null) ;;
  esac
  # A number may belong to another process by now.
  if grep -qs "$id" "/proc/$pid/cgroup" && kill -KILL "$pid"; then sleep "$pause"
  else said=$(timeout 60 k3s crictl --timeout=60s stopp "$id" 2>&1) || echo "$said"; fi
done
