#!/bin/sh
# Takes the place of a program such as ip or tc. Kills the process group KILL_GROUP before that makes its change number KILL_AT.
program=${0##*/}
if [ -n "${KILL_AT-}" ]; then
  case " $* " in
    *' show '* | *' GET '* | *' -4 -batch '* | *' -L '* | *' -C '* | *' list '*) ;;
    *)
      echo "$program $*" | head -n 1 >> /run/changes
      [ "$(wc -l < /run/changes)" -lt "$KILL_AT" ] || kill -KILL "-$KILL_GROUP" $$
      ;;
  esac
fi
exec "$(PATH=/run/stand-ins:/usr/sbin:/usr/bin:/sbin:/bin command -v "$program")" "$@"
