# shellcheck shell=sh
# Ends a visit: removes the nodes' program, unless a service or a guard has it too.

. ./places.sh
drop_program visit
