# shellcheck shell=sh
# Facts "firewall": the rules of ufw and firewalld, if they run. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace

if has ufw && systemctl is-active --quiet ufw.service; then emit firewall.ufw timeout $((10 * pace)) ufw status verbose; fi
if has firewall-cmd && systemctl is-active --quiet firewalld.service; then
  # It is Python, and asks over D-Bus for each setting of each zone. A slow node needs more than 10 s for that.
  emit firewall.firewalld timeout $((35 * pace)) firewall-cmd --list-all-zones
fi
