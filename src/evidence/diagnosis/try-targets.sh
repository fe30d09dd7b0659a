# shellcheck shell=sh
# Tries targets without end, and prints the time and the target whenever one fails. Changes nothing.
# Arguments: ADDRESS:PORT. Runs in a pod that the user creates; `kubectl logs` then shows the comparison.

while :; do
  for target in "$@"; do
    nc -z -w 2 "${target%:*}" "${target##*:}" ||
      echo "$(date +%T) $target"
  done
  sleep 0.5
done
