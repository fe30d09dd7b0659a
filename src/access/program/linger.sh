# shellcheck shell=sh
# Definitions only.

# linger FILE: starts what removes a visit's name 8 hours after it was last touched, unless that runs already.
# The request `expire` ends when the name goes, and removes it when the node shuts down. It would also do so after an hour, so it is
# started anew before that.
linger() {
  # shellcheck disable=SC2016 # the inner shell expands them
  setsid sh -c 'cd /; exec 9<"$0"; flock -n 9; [ $? != 1 ] || exit
while [ $(($(date +%s) - $(stat -c %Y "$0"))) -lt 28800 ]; do
  timeout -s KILL 600 "$0" expire
  case $? in 0) exit ;; 124 | 137) ;; *) break ;; esac
done
rm -f "$0"; rmdir "${0%/*}"' "$1" </dev/null >/dev/null 2>&1 &
}
