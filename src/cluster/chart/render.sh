# shellcheck shell=sh
# In K3s' helm image: runs helm $1 times, with the other arguments.
# Reads lines: the packed chart in base64, then values in JSON for each time. It counts them, because ctr may never close its input.
# Prints a line for each time: helm's exit code, then its output and its errors in base64.
cd || exit
left=$1
shift
read -r chart
printf '%s\n' "$chart" | base64 -d >./chart.tgz || exit
while [ "$left" -gt 0 ] && read -r values; do
  printf '%s\n' "$values" | helm "$@" ./chart.tgz >./out 2>./errors
  printf '%s %s %s\n' "$?" "$(base64 ./out | tr -d '\n')" "$(base64 ./errors | tr -d '\n')"
  left=$((left - 1))
done
