# shellcheck shell=sh
# Begins the time of a visit anew. If only a service has the program, the visit gets a name of its own, which outlasts that service.
# shellcheck disable=SC2154 # find.sh sets program

. ./find.sh
. ./linger.sh
visit=${program%%.*}.visit
[ -e "$visit" ] || ln "$program" "$visit" || exit
touch -c "$visit"
linger "$visit"
