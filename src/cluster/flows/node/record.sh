# shellcheck shell=bash
# The recorder's loop. Functions only.
#   $folder/settings  until when it records; how many seconds it keeps the table after that; what ends a pod's name but not
#                     its workload's, as a regular expression; the node's address; those of all nodes
#   $live/table       see table.awk. It is copied to $folder only now and then, to spare SD cards
#   $live/pods        the pods that were seen since the last reading
#   $live/probed.*    see ../../probes/note-probed.sh
# shellcheck disable=SC2034 # main.sh uses them

folder=/var/lib/cni-migrate/flows
live=/run/cni-migrate-flows
unit=cni-migrate-flows.service
units=/etc/systemd/system
wanted=$units/multi-user.target.wants

read_clock() { printf -v now_s '%(%s)T' -1; }
read_settings() { [ -f "$folder/settings" ] && read -r until_s keep_s suffix own nodes <"$folder/settings"; }
remove() { rm -rf "${wanted:?}/$unit" "${units:?}/$unit" "$folder" "$live"; }
save() { [ ! -f "$live/table" ] || { cp "$live/table" "$folder/table.new" && sync -d -- "$folder/table.new" && mv "$folder/table"{.new,}; }; }
# Beside Cilium, conntrack sees only a part of the packets.
is_flannel_alone() { [ -f /run/flannel/subnet.env ] && [ -e /sys/class/net/flannel.1 ] && [ ! -e /sys/class/net/cilium_host ]; }

# Sets used_ticks: the CPU time of this shell and of the programs that it has started, in 1/100 s.
read_used() {
  local stat
  read -r -a stat </proc/$$/stat
  used_ticks=$((stat[13] + stat[14] + stat[15] + stat[16]))
}

find_results() { results=(/var/lib/cni/results/cbr0-*-eth0); }
note_pods() {
  local id netns address namespace name
  grep -hs '' "${results[@]}" | awk "$(cat ../../cni/list-pods.awk)" | while read -r id netns address namespace name _; do
    [ ! -e "$netns" ] || echo "pod $address $namespace/$name $now_s $id ${netns##*/}"
  done >>"$live/pods"
}

# Prints what our probes try. conntrack remembers a connection for two minutes.
list_probed() {
  local file at_s targets old=()
  for file in "$live"/probed.*; do
    [ -f "$file" ] || continue
    { read -r at_s; IFS= read -r -d '' targets; } <"$file"
    if [ $((now_s - ${at_s:-$now_s})) -le 150 ]; then echo "$targets"; else old+=("$file"); fi
  done
  [ ${#old[@]} = 0 ] || rm -f "${old[@]}"
}

read_once() {
  is_flannel_alone || return 0
  read_clock
  find_results
  note_pods
  [ -f "$live/table" ] || cp "$folder/table" "$live/table" 2>/dev/null || : >"$live/table"
  {
    list_probed
    ip -4 route show
    conntrack -L 2>/dev/null && echo listed
  } | awk -v now="$now_s" -v suffix="$suffix" -v own="$own" -v nodes="$nodes" "$(cat ./table.awk)" \
    /run/flannel/subnet.env "$live/table" "$live/pods" - >"$live/table.new" && mv "$live/table"{.new,} && : >"$live/pods"
}

record() {
  local next_s=0 saved_s before_ticks=0 known='' rest_s
  read_settings && mkdir -p "$live" || exit 0
  trap 'save; exit 0' TERM
  # Nothing is written to this pipe: reading it waits without starting a program.
  exec 9<> <(:)
  read_clock
  saved_s=$now_s
  while read_clock; [ "$now_s" -lt "$until_s" ]; do
    # The pod of a Job may come and go between two readings.
    find_results
    [ "${results[*]}" = "$known" ] || note_pods
    known=${results[*]}
    if [ "$now_s" -ge "$next_s" ]; then
      read_once
      read_used
      # It rests 60 times as long as it has worked.
      rest_s=$(((used_ticks - before_ticks) * 60 / 100)) before_ticks=$used_ticks
      next_s=$((now_s + (rest_s < 5 ? 5 : rest_s > 600 ? 600 : rest_s + 1)))
      [ $((now_s - saved_s)) -lt 300 ] || { save; saved_s=$now_s; }
    fi
    read -r -t 1 -u 9
  done
  save
  while read_clock; [ "$now_s" -lt $((until_s + keep_s)) ]; do read -r -t 60 -u 9; done
  remove
}
