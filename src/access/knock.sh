# shellcheck shell=sh
# A knock tries a TCP port so that the server's program sees nothing: the answer to the SYN gets a reset, not an ACK.
# TCP_DEFER_ACCEPT makes Linux hold that ACK back for 0.2 s. No shell can set it. Most nodes have perl or python3,
# but not all the same one.
#
# Sets `knocker` to the one that is there, or to nothing. `knock` then takes the place of its shell, and prints `ready`.
# It reads `TICKET ADDRESS PORT` to begin, and `TICKET` to give up. For each answer it prints `TICKET ok` or `TICKET ERROR`, and
# an empty line on stderr. It ends when its input has ended and nothing is open.

export knocker='' LC_ALL=C
if perl -e 'use Socket qw(getaddrinfo)' 2>/dev/null; then knocker=perl
elif python3 -IS -c 'import select, socket' 2>/dev/null; then knocker=python3; fi

knock() {
  [ "$knocker" != perl ] || exec perl -e "$(cat ./knock.pl)"
  exec python3 -IS -c "$(cat ./knock.py)"
}
