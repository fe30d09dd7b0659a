# shellcheck shell=bash
# What the recorder on flannel and the watcher on Cilium have in common. Functions only. Set `service` first.
#   $folder/settings  until when it records; how many seconds it keeps the table after that; what ends a pod's name but not
#                     its workload's, as a regular expression; the node's addresses, with a comma between them; those of all nodes
#   $live/table       see table.awk. It is copied to $folder only now and then, to spare SD cards
#   $live/pods        the pods that were seen since the last reading: see pods.awk
# shellcheck disable=SC2034,SC2154 # the programs set and use them

folder=/var/lib/cni-migrate/$service
live=/run/cni-migrate-$service
unit=cni-migrate-$service.service
units=/etc/systemd/system
wanted=$units/multi-user.target.wants

read_clock() { printf -v now_s '%(%s)T' -1; }
read_settings() { [ -f "$folder/settings" ] && read -r until_s keep_s suffix own nodes <"$folder/settings"; }
remove() { rm -rf "${wanted:?}/$unit" "${units:?}/$unit" "$folder" "$live"; }
end() { systemctl stop "$unit" 2>/dev/null; remove; }
save() { [ ! -f "$live/table" ] || { cp "$live/table" "$folder/table.new" && sync -d -- "$folder/table.new" && mv "$folder/table"{.new,}; }; }

# install_service DESCRIPTION SETTING...: the node's copy of the program is this text, so it must be called with `bash -c`.
install_service() {
  mkdir -p "$folder" "$live" && echo "${*:2}" >"$folder/settings" &&
    printf '%s\n' "$BASH_EXECUTION_STRING" >"$folder/program" || return
  echo "[Unit]
Description=cni-migrate: $1
RequiresMountsFor=$folder
[Service]
ExecStart=/usr/bin/env $BASH $folder/program record
KillMode=mixed
Nice=10" >"$units/$unit" && chmod 644 "$units/$unit" && ln -sf "$units/$unit" "$wanted/$unit" &&
    sync -d -- "$folder"/* "$units/$unit" && systemctl restart "$unit"
}

print_table() {
  read_settings || return 0
  read_clock
  echo "clock $now_s $until_s $keep_s"
  cat "$live/table" 2>/dev/null || cat "$folder/table" 2>/dev/null || :
}

# read_used PID: sets used_ticks, the CPU time of that process and of the programs that it has waited for, in 1/100 s.
read_used() {
  local stat
  read -r -a stat 2>/dev/null <"/proc/$1/stat" && used_ticks=$((stat[13] + stat[14] + stat[15] + stat[16]))
}

print_pods() {
  local id netns addresses address namespace name
  grep -hs '' /var/lib/cni/results/*-eth0 | awk "$(cat ../../cni/list-pods.awk)" | while read -r id netns addresses namespace name _; do
    for address in ${addresses/,/ }; do [ ! -e "$netns" ] || echo "pod $address $namespace/$name $now_s $id ${netns##*/}"; done
  done
}

# The pod of a Job may come and go between two readings, so this is called every second.
note_pods() {
  local results=(/var/lib/cni/results/*-eth0)
  [ "${results[*]}" != "${known-}" ] || return 0
  known=${results[*]}
  { cat "$live/pods" 2>/dev/null; print_pods; } | awk "$(cat ./pods.awk)"$'\nEND { print_pods() }' >"$live/pods.new" && mv "$live/pods"{.new,}
}

# Prints what our probes try (../../probes/note-probed.sh). conntrack remembers a connection for two minutes.
list_probed() {
  local file at_s targets old=()
  for file in "$live"/probed.*; do
    [ -f "$file" ] || continue
    { read -r at_s; IFS= read -r -d '' targets; } <"$file"
    if [ $((now_s - ${at_s:-$now_s})) -le 150 ]; then echo "$targets"; else old+=("$file"); fi
  done
  [ ${#old[@]} = 0 ] || rm -f "${old[@]}"
}
forget_old_probes() { list_probed >/dev/null; }

is_dual_stack() { [[ $own = *,* ]]; }
list_routes() { ip -4 route show; ! is_dual_stack || ip -6 route show; }

# make_table AWK_PROGRAM FILE...
make_table() {
  awk -v now="$now_s" -v suffix="$suffix" -v own="$own" -v nodes="$nodes" -v covered_s="${covered_s-}" "$1"$'\n'"$(cat ../../host/address.awk)"$'\n'"$(cat ./pods.awk)"$'\n'"$(cat ./table.awk)" "${@:2}"
}

# add_to_table AWK_PROGRAM FILE...: the program reads these, the table, the pods, and then stdin.
add_to_table() {
  [ -f "$live/table" ] || cp "$folder/table" "$live/table" 2>/dev/null || : >"$live/table"
  : >>"$live/pods"
  make_table "$@" "$live/table" "$live/pods" - >"$live/table.new" && mv "$live/table"{.new,} && : >"$live/pods"
}

# every_second COMMAND: until the recording ends. Then keeps the table for its time, and removes everything.
every_second() {
  local saved_s
  read_settings && mkdir -p "$live" || exit 0
  trap 'save; exit 0' TERM
  # Nothing is written to this pipe: reading it waits without starting a program.
  exec 9<> <(:)
  read_clock
  saved_s=$now_s
  while read_clock; [ "$now_s" -lt "$until_s" ]; do
    "$1"
    [ $((now_s - saved_s)) -lt 300 ] || { save; saved_s=$now_s; }
    read -r -t 1 -u 9
  done
  save
  while read_clock; [ "$now_s" -lt $((until_s + keep_s)) ]; do forget_old_probes; read -r -t 60 -u 9; done
  remove
}
