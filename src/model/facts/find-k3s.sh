# shellcheck shell=sh
# Runs after facts/prelude.sh, before the scripts that use one of its variables. Changes nothing.
# Sets k3s_unit, k3s_role, k3s_pid, k3s_program, k3s_config and k3s_data. K3s' unit is recognised by its command: its name
# may be another. k3s_other: a unit that starts K3s through another program, such as a shell.
# k3s_show prints the unit's properties. These, k3s_env and k3s_exec have secrets: print them only through `emit`.
# It runs before most steps and in every wait for K3s, so the usual node starts few programs here.
# shellcheck disable=SC2034 # the variables are for the scripts that follow

newline='
'
# Sets `value` to the first line of $2 that begins with `$1=`, without that.
property() {
  case $newline$2 in *"$newline$1="*) value=$newline$2 && value=${value#*"$newline$1="} ;; *) value='' ;; esac
  value=${value%%"$newline"*}
}
k3s_unit='' k3s_role='' k3s_other='' k3s_env=''
look_at_unit() {
  shown=$(TZ=UTC systemctl show "$1" -p ActiveEnterTimestamp \
    -p ActiveState -p SubState -p Result -p UnitFileState -p FragmentPath -p DropInPaths \
    -p MainPID -p Environment -p EnvironmentFiles -p ExecStart -p KillMode -p ExecStop -p ExecStopPost 2>/dev/null)
  property ExecStart "$shown"
  role=${value#*'argv[]='} && role=${role#* } && role=${role%% *}
  if [ "$role" != server ] && [ "$role" != agent ]; then
    case $value in *k3s*server* | *k3s*agent*) k3s_other=$1 ;; esac
    return
  fi
  property ActiveState "$shown"
  if [ -z "$k3s_unit" ] || [ "$value" = active ]; then k3s_unit=$1 k3s_role=$role k3s_env=$shown; fi
}
# The usual folders first: to list unit files, systemd reads all of them.
for unit in /etc/systemd/system/k3s*.service /run/systemd/system/k3s*.service /usr/local/lib/systemd/system/k3s*.service \
  /usr/lib/systemd/system/k3s*.service; do
  [ ! -e "$unit" ] || look_at_unit "${unit##*/}"
done
[ -n "$k3s_unit" ] || for unit in $(systemctl list-unit-files --no-legend --type=service 'k3s*' 2>/dev/null); do
  case $unit in *.service) look_at_unit "$unit" ;; esac
done
k3s_show() { printf '%s\n' "$k3s_env"; }
property MainPID "$k3s_env"
k3s_pid=$value
property ExecStart "$k3s_env"
k3s_exec=$value
k3s_program=${value#'{ path='} && k3s_program=${k3s_program%% *}
flag_in() { sed -nE "s/.* --?($1)[= ]([^ ;]+) .*/\\2/p"; }
# The value of a flag, from the unit or else from the configuration. $1: its name. $2: its short name, if it has one.
setting() {
  printf '%s\n' "$k3s_exec" | flag_in "$1${2:+|$2}" | grep . || cat "$k3s_config" "$k3s_config.d"/*.y*ml 2>/dev/null |
    tr -d '\r' | sed -nE "s/^[\"']?$1[\"']?:[[:blank:]]*//; t value
      b
      :value
      s/^\"([^\"]*)\".*/\\1/; t done
      s/^'([^']*)'.*/\\1/; t done
      s/(^|[[:blank:]])#.*//; s/[[:blank:]]+\$//
      :done
      /./p" | tail -n 1
}
# Runs a command with the unit's files of variables as further arguments.
with_env_files() {
  rest=$newline$k3s_env
  while property EnvironmentFiles "$rest" && [ -n "$value" ]; do
    set -- "$@" "${value% (ignore_errors=*}"
    rest=${rest#*"${newline}EnvironmentFiles="}
  done
  "$@"
}
# The values of a variable of K3s' unit, the last one last. systemd ignores a line with `export`.
variable() {
  printf '%s\n' "$k3s_env" | sed -nE "s/^Environment=(.* )?\"?$1=([^ \"]*).*/\\2/p"
  with_env_files sed -nE "s/^$1=[\"']?([^\"']*)[\"']?[ \t]*\$/\\1/p" /dev/null 2>/dev/null
}
k3s_config=/etc/rancher/k3s/config.yaml k3s_data=/var/lib/rancher/k3s
if printf '%s\n' "$k3s_env" | with_env_files grep -qsE 'K3S_(CONFIG_FILE|DATA_DIR)|data-dir| --?(config|c|d)[= ]' - \
  "$k3s_config" "$k3s_config.d"/*.y*ml; then
  # The variable wins over the flag.
  value=$(variable K3S_CONFIG_FILE | tail -n 1)
  [ -n "$value" ] || value=$(printf '%s\n' "$k3s_exec" | flag_in 'config|c')
  k3s_config=${value:-$k3s_config}
  value=$(setting data-dir d)
  [ -n "$value" ] || value=$(variable K3S_DATA_DIR | tail -n 1)
  k3s_data=${value:-$k3s_data}
fi
