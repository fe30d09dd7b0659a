# shellcheck shell=sh
# Prints the state of a guard. Changes nothing.
# $1: the guard's folder. $2: name of its units.
# Prints `none`, `armed`, `restoring`, `gone` (armed, but its timer was lost), or `spared` or `fired MS yes|no` and then its
# receipt. MS is when it fired, in ms since 1970; `no` means that it was cut short.

cd "$1" 2>/dev/null && [ -e armed ] || { echo none; exit 0; }
# The decision is read last, and once: a guard that fires meanwhile writes a receipt too, and its units end.
if [ -s receipt ]; then state=spared
elif systemctl is-active --quiet "$2.timer" || systemctl is-active --quiet "$2.service"; then state=armed
else state=gone; fi
case $(readlink decided || echo "$state") in
  fired)
    if [ ! -e ended ] && systemctl is-active --quiet "$2.service"; then echo restoring; exit 0; fi
    whole=no
    [ ! -e ended ] || whole=yes
    at=$(head -c 19 at 2>/dev/null | tr -cd 0-9)
    echo "fired ${at:-0} $whole"
    head -c 100000 receipt 2>/dev/null
    : ;;
  disarmed) echo none ;;
  spared) echo spared; head -c 1000 receipt 2>/dev/null || : ;;
  *) echo "$state" ;;
esac
