# shellcheck shell=sh
# now_ms: prints the time in ms since 1970. Changes nothing.
# Only GNU's date knows `%3N`: that of uutils prints up to nine digits for it. BusyBox may not know `%N` at all; the
# time is then in whole seconds.

now_ms() {
  set -- "$(date +%s.%N)"
  case ${1#*.} in
    [0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]) set -- "${1%??????}" && echo "${1%.*}${1#*.}" ;;
    *) echo "${1%.*}000" ;;
  esac
}
