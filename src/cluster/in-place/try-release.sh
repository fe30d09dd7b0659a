# shellcheck shell=sh
# Tries what a switch needs of Cilium and Cilium does not promise. Sends no packet. Safe to repeat.
# $1: ADDRESS:PORT of the API's Service. $2: packets, one a line: NAME, the sending pod's address or `node`, the frame in base64.
# Leaves `WHAT RESULT` lines in the file `tried`, for the facts. Fails only if nothing could be tried.
# shellcheck disable=SC2154 # state.sh and the settings set the variables

set -u
. ../../access/ssh/path.sh
. ./node/state.sh
. ./node/each-pod.sh
. ./node/connections.sh
find_agent || { echo "Cilium's agent does not run" >&2; exit 1; }
# Without the limit of a switch: a slow answer must not pass for a wrong one.
in_agent() { nsenter --target "$agent_pid" --mount --pid "$@"; }
# The agent sees this folder too. The functions of a switch write their files there.
live=$(mktemp -d /run/cilium/cni-migrate.XXXXXX) || exit
trap 'rm -rf "$live"' EXIT

# Hands over two connections as a switch would, and reads them back. No machine has these addresses (RFC 5737, RFC 3849).
# shellcheck disable=SC2034 # plan_connections uses the ranges
try_table() (
  range=192.0.2.0/24 cluster_range=0.0.0.0/0 pod=192.0.2.7 stranger=198.51.100.7
  range6=2001:db8::/64 cluster_range6=::/0 pod6=2001:db8::7 stranger6=2001:db8:1::7
  read_services
  first_slot() { awk -v front="$2/TCP" '$2 == front && $3 == "(1)" { gsub(/\/TCP|[()]/, ""); print $4, $5 }' "$live/$1"; }
  read -r backend service <<END
$(first_slot services "$1")
END
  backend_id=$(first_slot slots "$1") && backend_id=${backend_id%% *}
  case $backend,$service,$backend_id in *.*:*,[1-9]*,[1-9]*) ;; *) echo 'table services-unread'; return ;; esac

  tracked() { echo "tracked tcp 6 9 ESTABLISHED src=$1 dst=${2%:*} sport=40000 dport=${2##*:} src=${3%:*} dst=$1 sport=${3##*:} dport=40000 [ASSURED]"; }
  {
    cat "$live/slots" "$live/services"
    tracked $pod "$1" "$backend"
    tracked $stranger $pod:80 $pod:80
    [ -z "$router6" ] || tracked $stranger6 $pod6:80 $pod6:80
  } | plan_connections cilium
  in_agent bpftool batch file - < "$live/for-cilium" >/dev/null 2>&1 || { echo 'table refused'; return; }
  listed=$(in_agent cilium-dbg bpf ct list global | grep -F -e $pod -e $pod6)
  sed 's/^map update/map delete/; s/ value .*//' "$live/for-cilium" | in_agent bpftool batch file - >/dev/null

  has_entry() {
    entry=$(echo "$listed" | grep -F "TCP $1 expires=") && lifetime=${entry#*expires=} || return
    [ "${lifetime%% *}" -gt $((now_ms / 1000)) ] && [ "${lifetime%% *}" -lt $((now_ms / 1000 + 86400)) ] || return
    for field in "RevNAT=$2" "BackendID=$3" RxFlagsSeen=0x1a TxFlagsSeen=0x1a '[ SeenNonSyn ]' SourceSecurityID=0; do
      case "$entry " in *" $field "*) ;; *) return 1 ;; esac
    done
  }
  read_uptime
  if has_entry "SVC $pod:40000 -> $1" "$service" "$backend_id" && has_entry "OUT $pod:40000 -> $backend" "$service" 0 &&
    has_entry "IN $stranger:40000 -> $pod:80" 0 0 && { [ -z "$router6" ] || has_entry "IN $stranger6:40000 -> $pod6:80" 0 0; }
  then echo 'table same'; else echo 'table differs'; fi
)

# Prints `ADDRESS PROGRAM` of each pod, with `-` if Cilium's program would get its packets before our filter.
list_programs() {
  list_pods | while read -r id _ address _; do
    tc filter show dev "$(lxc_of "$id")" ingress 2>/dev/null | awk -v address="${address%,*}" '
      / handle 0xc1 / { is_bypassed = 1 }
      /cil_from_cont/ && match($0, / id [0-9]+/) { print address, is_bypassed ? substr($0, RSTART + 4, RLENGTH - 4) : "-"; exit }'
  done
}

# Gives the packets to Cilium's programs in one process, one after the other. The kernel only tells their verdicts.
dry_run() {
  pods=$(list_programs)
  case $pods in '') echo 'filters unread' ;; *' -'*) echo 'filters behind' ;; *) echo 'filters first' ;; esac
  of_node=$(tc filter show dev cilium_host egress | sed -n 's/.* id \([0-9][0-9]*\).*/\1/p')
  # A struct __sk_buff with the mark that routes.sh gives the node's packets.
  printf '\0\0\0\0\0\0\0\0\0\14\0\0' > "$live/marked"
  count=0
  echo "$1" | while read -r name from frame; do
    [ -n "$name" ] || continue
    if [ "$from" = node ]; then program=$of_node; else program=$(echo "$pods" | awk -v from="$from" '$1 == from { print $2 }'); fi
    case $program in '' | *[!0-9]*) exit 1 ;; esac
    count=$((count + 1))
    echo "$frame" | base64 -d > "$live/$count" && echo "$name" >> "$live/names"
    printf 'prog run id %s data_in %s' "$program" "/var$live/$count"
    if [ "$from" = node ]; then echo " ctx_in /var$live/marked"; else echo; fi
  done > "$live/runs" && [ -s "$live/runs" ] || return 0
  in_agent bpftool batch file - < "$live/runs" | awk -v names="$live/names" '
    /^Return value: / && (getline name < names) > 0 { print name, $3 == "2," ? "dropped" : "passed" }'
}

said=$(try_table "$1"; dry_run "$2")
[ -e "/proc/$agent_pid" ] || { echo "Cilium's agent has ended" >&2; exit 1; }
echo "$said" > "$folder/tried.new" && sync -d -- "$folder/tried.new" && mv "$folder/tried.new" "$folder/tried"
