# shellcheck shell=bash
# Finds containers that can write the node's rules. Changes nothing.
# These are in the node's network, have CAP_NET_ADMIN, and contain an iptables. Nothing of a container is ever run: the
# version is read from the program's file.
# Prints for each the pod's uid, the version or `-`, and the name of the program that its iptables is.

# The real path of $2 below the container's root $1. The kernel itself would follow an absolute link into the node's files.
real_path() {
  local path='' left=$2/ part target links=0
  while [ -n "$left" ]; do
    part=${left%%/*} left=${left#*/}
    case $part in
      '' | .) ;;
      ..) path=${path%/*} ;;
      *)
        if [ -L "$1$path/$part" ]; then
          links=$((links + 1))
          [ "$links" -le 20 ] && target=$(readlink "$1$path/$part") || return 1
          left=$target/$left
          case $target in /*) path='' ;; esac
        else path=$path/$part; fi ;;
    esac
  done
  printf %s "$path"
}
# The same, if a file is there. Not a device or a pipe: opening those may do something, or never end.
real_file() {
  local path
  path=$(real_path "$1" "$2") && [ -f "$1$path" ] && printf %s "$path"
}
found=0
declare -a seen=()
for folder in /proc/[0-9]*; do
  [ "$folder/ns/net" -ef /proc/self/ns/net ] || continue
  { mapfile -t groups <"$folder/cgroup" && mapfile -t facts <"$folder/status"; } 2>/dev/null || continue
  [[ "${groups[*]}" =~ kubepods.*pod([0-9a-f]{8}[-_][0-9a-f_-]{27}) ]] || continue
  uid=${BASH_REMATCH[1]//_/-}
  [[ "${facts[*]}" =~ CapEff:[[:space:]]*([0-9a-f]+) ]] || continue
  [ $((0x${BASH_REMATCH[1]} >> 12 & 1)) = 1 ] || continue
  for other in "${seen[@]}"; do
    [ "$folder/ns/mnt" -ef "$other/ns/mnt" ] && continue 2
  done
  seen+=("$folder")
  for path in /usr/sbin/iptables /sbin/iptables /usr/local/sbin/iptables /usr/bin/iptables; do
    path=$(real_file "$folder/root" "$path") || continue
    version=$(head -c 4194304 "$folder/root$path" 2>/dev/null | grep -aoE '1\.[4-9]\.[0-9]{1,2}' | head -n 1)
    name=${path##*/}
    echo "$uid ${version:--} ${name//[!A-Za-z0-9._-]/}"
    found=$((found + 1))
    [ "$found" -lt 20 ] || exit 0
    break
  done
done
exit 0
