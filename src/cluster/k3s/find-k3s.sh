# shellcheck shell=sh
# Runs after facts/prelude.sh, before the scripts that use one of its variables. Changes nothing.
# Sets k3s_unit, k3s_role, k3s_exec (masked), k3s_program, k3s_config and k3s_data. K3s' unit is recognised by its command:
# its name may be another. k3s_other: a unit that starts K3s through another program, such as a shell.

exec_of() { systemctl show -p ExecStart "$1" 2>/dev/null | mask; }
role_in() { sed -nE 's/^ExecStart=.*argv\[\]=[^ ]* (server|agent)( .*)? ; ignore_errors=.*/\1/p'; }
flag_in() { sed -nE "s/.* --?($1)[= ]([^ ;]+) .*/\\2/p"; }
k3s_unit='' k3s_role='' k3s_exec='' k3s_other=''
for unit in $(systemctl list-unit-files --no-legend --type=service 'k3s*' 2>/dev/null | awk '{print $1}'); do
  exec=$(exec_of "$unit")
  role=$(printf '%s\n' "$exec" | role_in)
  if [ -z "$role" ]; then
    # shellcheck disable=SC2034 # k3s_other is for the scripts that follow
    case $exec in *k3s*server* | *k3s*agent*) k3s_other=$unit ;; esac
    continue
  fi
  # shellcheck disable=SC2034 # k3s_role is for the scripts that follow
  if [ -z "$k3s_unit" ] || systemctl is-active --quiet "$unit"; then
    k3s_unit=$unit k3s_role=$role k3s_exec=$exec
  fi
done
show_k3s() {
  [ -z "$k3s_unit" ] || systemctl show "$k3s_unit" -p ActiveState -p SubState -p Result -p UnitFileState -p FragmentPath \
    -p DropInPaths -p MainPID -p Environment -p EnvironmentFiles -p ExecStart -p KillMode \
    -p ExecStop -p ExecStopPost | mask
}
# shellcheck disable=SC2034 # for the scripts that follow
k3s_program=$(printf '%s\n' "$k3s_exec" | sed -nE 's/^ExecStart=\{ path=([^ ]*) ;.*/\1/p')
k3s_env=$([ -z "$k3s_unit" ] || systemctl show "$k3s_unit" -p Environment -p EnvironmentFiles 2>/dev/null)
# The values of a variable of K3s' unit, the last one last.
variable() {
  printf '%s\n' "$k3s_env" | sed -nE "s/^Environment=(.* )?\"?$1=([^ \"]*).*/\\2/p"
  printf '%s\n' "$k3s_env" | sed -nE 's/^EnvironmentFiles=(.*) \(ignore_errors=.*/\1/p' | while read -r file; do
    sed -nE "s/^(export )?$1=[\"']?([^\"']*)[\"']?[ \t]*\$/\\2/p" "$file" 2>/dev/null
  done
}
# The variable wins over the flag.
k3s_config=$(variable K3S_CONFIG_FILE | tail -n 1)
[ -n "$k3s_config" ] || k3s_config=$(printf '%s\n' "$k3s_exec" | flag_in 'config|c')
k3s_config=${k3s_config:-/etc/rancher/k3s/config.yaml}
# The value of a flag, from the unit or else from the configuration. $1: its name. $2: its short name, if it has one.
setting() {
  printf '%s\n' "$k3s_exec" | flag_in "$1${2:+|$2}" | grep . || cat "$k3s_config" "$k3s_config.d"/*.y*ml 2>/dev/null |
    sed -nE "s/^[\"']?$1[\"']?:[ \t]*[\"']?([^\"' #]+).*/\\1/p" | tr -d '\r' | tail -n 1
}
k3s_data=$(setting data-dir d)
[ -n "$k3s_data" ] || k3s_data=$(variable K3S_DATA_DIR | tail -n 1)
k3s_data=${k3s_data:-/var/lib/rancher/k3s}
