# shellcheck shell=bash
# For what one command begins and a later one ends. It ends by itself when that command never comes. Functions only.

# Makes FOLDER, and runs the command when `tell FOLDER` is called or after SECONDS. Then it removes the folder.
# when_told FOLDER SECONDS COMMAND...
when_told() {
  mkdir -m 700 "$1" && mkfifo "$1/told" && exec 7<>"$1/told" || return
  (
    trap '' HUP
    read -r -t "$2" -u 7
    "${@:3}"
    rm -rf "$1"
  ) </dev/null >/dev/null 2>&1 &
  exec 7>&-
}

# Opened for reading too, so that it does not wait for a reader that has just ended.
tell() { [ ! -p "$1/told" ] || echo 1<>"$1/told"; }
