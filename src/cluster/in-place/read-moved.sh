# shellcheck shell=sh
# Facts "moved": the running pods that were moved in place, and whether each has Cilium's MTUs and routes.
# Runs after facts/prelude.sh. Changes nothing.

moved_pods() (
  grep -qs . /sys/class/net/lxc*/ifalias || exit 0
. ./node/state.sh
. ./node/each-pod.sh
. ./node/pod-link.sh
  read_mtus || exit 1
  list_pods | while read -r id netns _ namespace name _; do
    is_moved "$id" || continue
    # shellcheck disable=SC2154 # is_moved and unlike_ciliums set them
    if unlike_ciliums "$netns" "$lxc" && [ -z "$in_pod$at_node" ]; then echo "like $namespace/$name"
    # It may have ended meanwhile.
    elif is_moved "$id"; then echo "unlike $namespace/$name"
    fi
  done
)
emit moved.pods moved_pods
