# shellcheck shell=sh
# Prints the image of the helm Job that K3s was built with: no command of K3s shows it. Changes nothing.
# It asks the process $1, or else the program that K3s has unpacked into its folder $2.
for program in "/proc/$1/exe" "$2/data/current/bin/k3s"; do
  LC_ALL=C grep -saoE 'rancher/klipper-helm:v[0-9.]+-build[0-9]{8}' "$program" | sort -u | head -n 2 | grep . && break
done
