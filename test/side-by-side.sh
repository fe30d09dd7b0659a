#!/usr/bin/env bash
# The slow tests, in two lanes. A lane that failed repeats its end, because the other lane's output buries it.
set -uo pipefail
logs=$(mktemp -d)
trap 'rm -r "$logs"' EXIT

{ nice -n 19 sh -c 'vitest run --project simulator --project campaign --project memory --maxWorkers=100% && node test/node-program.ts' 2>&1 | tee "$logs/simulator and Go"; } &
simulator=$!
failed=()
{ vitest run --project machine --maxWorkers=100% && vitest run --project lab; } 2>&1 |
  tee "$logs/machine and lab" || failed+=('machine and lab')
wait "$simulator" || failed+=('simulator and Go')

for lane in ${failed[@]+"${failed[@]}"}; do
  echo "The $lane tests failed. Their last lines:"
  tail -n 80 "$logs/$lane"
  grep -a ' FAIL ' "$logs/$lane"
done >&2
exit "${#failed[@]}"
