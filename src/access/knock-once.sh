# shellcheck shell=bash
# One knock. $1 address   $2 port   $3 seconds. Prints ok, refused, unreachable, timeout, or other if it could not knock.

. ./knock.sh
[ -n "$knocker" ] || { echo other; exit; }
exec 3< <(knock <<<"1 $1 $2" 2>/dev/null)
trap 'kill $! 2>/dev/null' EXIT
read -r -u 3 || { echo other; exit; }
read -r -t "$3" -u 3 _ said || said='timed out'
case $said in
  ok) echo ok ;;
  *refused*) echo refused ;;
  *unreachable* | *'No route to host'*) echo unreachable ;;
  *'timed out'*) echo timeout ;;
  *) echo other ;;
esac
