# shellcheck shell=sh
# list_savers: prints `NAME PROGRAM` of each rule set that can be read without changing anything.

. ../../cluster/netfilter/programs.sh
list_savers() {
  for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
    # The legacy program creates the tables that it reads.
    case $name in *-legacy) grep -qsx filter "/proc/net/${name%-*}_tables_names" || continue ;; esac
    ! saver=$(xtables_saver "$name") || echo "$name $saver"
  done
}
