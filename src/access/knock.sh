# shellcheck shell=sh
# For the operator's machine. A knock tries a TCP port so that the server's program sees nothing: the answer to the SYN gets
# a reset, not an ACK. TCP_DEFER_ACCEPT makes Linux hold that ACK back for 0.2 s, and Node.js can't set it.
#
# Prints `ready`, or nothing without perl and python3. It reads lines of `TICKET ADDRESS PORT` until its input ends, tries all
# at once, and prints `TICKET ok` or `TICKET ERROR` for each.

export LC_ALL=C
if perl -e 'use Socket qw(getaddrinfo)' 2>/dev/null; then exec perl -e "$(cat ./knock.pl)"
elif python3 -IS -c 'import select, socket' 2>/dev/null; then exec python3 -IS -c "$(cat ./knock.py)"; fi
