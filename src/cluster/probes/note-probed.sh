# shellcheck shell=bash
# Tells the recorder of flows what this probe tries, so that it leaves that out. Functions only.

# note_probed TARGETS [NUMBER]: lines as probe.sh takes them. Does nothing where no recorder runs.
# The same NUMBER must have the same targets: the file is overwritten without being emptied, which the recorder could see.
note_probed() {
  [ ! -d /run/cni-migrate-flows ] || printf '%(%s)T\n%s\n' -1 "$1" 2>/dev/null 1<>"/run/cni-migrate-flows/probed.$$.${2-}"
}
