# shellcheck shell=sh
# Facts "unit": K3s' systemd unit as it is now. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_unit and k3s_other

emit unit.name printf %s "$k3s_unit"
emit unit.show k3s_show
emit unit.other printf %s "$k3s_other"
