#!/usr/bin/env bash
# The slow tests, in two lanes. A lane that failed repeats its end, because the other lane's output buries it.
set -uo pipefail
logs=$(mktemp -d)
trap 'rm -r "$logs"' EXIT

{ nice -n 19 npm run test:simulator 2>&1 | tee "$logs/simulator"; } &
simulator=$!
failed=()
{ npm run test:machine && npm run test:lab; } 2>&1 | tee "$logs/machine and lab" || failed+=('machine and lab')
wait "$simulator" || failed+=(simulator)

for lane in ${failed[@]+"${failed[@]}"}; do
  echo "The $lane tests failed. Their last lines:"
  tail -n 80 "$logs/$lane"
  grep -a ' FAIL ' "$logs/$lane"
done >&2
exit "${#failed[@]}"
