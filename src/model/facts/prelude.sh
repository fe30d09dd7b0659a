# shellcheck shell=sh
# Every script that reads facts begins with this. Changes nothing.
# emit NAME COMMAND...  runs a command and frames its output, as sections.ts reads it. Names it on stderr, as progress
# has PROGRAM           whether the node has this program
# unit_states UNIT...   prints each systemd unit and its state: `ufw inactive`
# crictl_in SECONDS ... runs crictl with this time limit, in place of its own of 2 s
# curl_in SECONDS ...   runs curl for an address of this node: without a proxy, and without the settings in .curlrc
# known                 what need not be read again: the first argument, if it begins with a comma
# pace                  1, or up to 3 on a slow node: multiply time limits by it
# shellcheck disable=SC2034 # known and pace are for the scripts that follow

. ../../access/ssh/path.sh
has() { command -v "$1" >/dev/null 2>&1; }
for tool in awk base64 head sed sort stat; do has "$tool" || { echo "$tool is missing" >&2; exit 1; }; done
has timeout || timeout() { shift; "$@"; }
pack() { if has gzip; then gzip -1; else cat; fi; }
case ${1-} in ,*) known=$1 && shift ;; *) known='' ;; esac
read -r section_mark </proc/sys/kernel/random/uuid || exit 1
emit() {
  printf '%s%s\n' "$section_mark" "$1"
  echo "@@ $1" >&2
  shift
  said=$("$@" 2>&1 >&4)
  printf '%s%s %.400s' "$section_mark" $? "$said"
}
unit_states() { systemctl is-active "$@" 2>/dev/null | for unit do read -r state; echo "$unit $state"; done; }
crictl_in() { limit=$(($1 * pace)) && shift && timeout "$limit" k3s crictl "--timeout=${limit}s" "$@"; }
curl_in() { limit=$(($1 * pace)) && shift && curl -q -s --noproxy '*' --max-time "$limit" "$@"; }
# In hundredths of a second, without starting a program. The 1 keeps 08 from being octal.
uptime_cs() { read -r cs _ </proc/uptime && cs=$((${cs%.*} * 100 + 1${cs#*.} - 100)) || cs=0; }
begin_sections() {
  exec 4>&1
  uptime_cs
  pace=$cs
  emit begin date +%s%N
  # That were two programs: base64 has started meanwhile.
  uptime_cs
  pace=$((cs - pace < 6 ? 1 : cs - pace < 12 ? 2 : 3))
}
end_sections() { emit end date +%s%N; printf %s. "$section_mark"; }
