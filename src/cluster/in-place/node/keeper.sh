# shellcheck shell=sh
# The keeper's loop: follows the cluster, mends what others take away, and notes what fails. Functions only.
# shellcheck disable=SC2154 # state.sh and switch.sh set the variables

# Gives the API three times as long as it took the last time, but does not sleep through the end of a proposal.
follow_cluster() {
  if is_proposed && [ $((now_ms + patience_s * 1000)) -gt "$turn_ms" ]; then
    patience_s=$((turn_ms - now_ms > 1000 ? (turn_ms - now_ms) / 1000 : 1))
  fi
  read_uptime
  asked_ms=$now_ms
  unheard=$(ask_cluster "$patience_s" 2>&1) || unheard="can't read the ConfigMap cni-migrate-handover: $unheard"
  read_uptime
  patience_s=$((3 * (now_ms - asked_ms) / 1000))
  patience_s=$((patience_s < 2 ? 2 : patience_s > longest_ask_s ? longest_ask_s : patience_s))
}

# An earlier release may have adopted the pods. A rollback waits for this, as for a pod that starts.
# `verify` names a pod for which it fails.
mend_adopted() {
  until read_mtus 2>/dev/null; do sleep 5; done
  exec 8>"$live/starting" && flock -s 8 && [ -e "$conflist" ] && each_pod mend
}

# rest SINCE_MS: three times as long as the keeper has worked, so that it leaves a slow node time for its pods.
rest() {
  is_proposed || turn_ms=$(($1 + 60000))
  read_uptime
  rest_ms=$((3 * (now_ms - $1)))
  rest_ms=$((rest_ms < turn_ms - now_ms ? rest_ms : turn_ms - now_ms))
  sleep $((rest_ms < 1000 ? 1 : rest_ms > 3000 ? 3 : rest_ms / 1000))
}

mend_node() {
  locked converge
  # A firewall's reload removes the rules.
  if [ "$(line_of "$live/network")" = flannel ]; then keep_links_up; else add_rules || echo "can't add its iptables rules" >&2; fi
  loosen_bridge
  fence
}

# note_error TEXT: of one round, or nothing. The file keeps the last error, also when it is over. The journal gets each one once.
note_error() {
  if [ -n "$1" ]; then
    read_uptime
    error=$(printf %.300s "$1" | tr -c ' -~' ' ') failed_ms=$now_ms
    [ "$error" = "$logged" ] || echo "$error" >&2
    save "$live/error" "${failing_ms:=$now_ms} $failed_ms lasts $error"
    logged=$error
  elif [ -n "$failing_ms" ]; then
    save "$live/error" "$failing_ms $failed_ms over $error"
    failing_ms='' logged=''
  fi
}

# What the systemd unit runs.
keep() {
  [ ! -e "$conflist" ] || mend_adopted &
  patience_s=2 failing_ms='' logged=''
  # The first round ends what the keeper before this one has noted, or goes on with it.
  [ ! -e "$live/error" ] || read -r failing_ms failed_ms lasts error < "$live/error"
  [ "${lasts-}" = lasts ] || failing_ms=''
  while :; do
    read_uptime
    round_ms=$now_ms unheard=''
    [ -e "$folder/committed" ] || follow_cluster
    { unmended=$(mend_node 2>&1 >&3); } 3>&1
    note_error "${unmended:-$unheard}"
    rest "$round_ms"
  done
}
