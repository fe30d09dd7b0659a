# shellcheck shell=sh
# Facts "firewall": the rules of ufw and firewalld, if they run. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace

if has ufw && systemctl is-active --quiet ufw.service; then emit firewall.ufw timeout $((10 * pace)) ufw status verbose; fi
if has firewall-cmd && systemctl is-active --quiet firewalld.service; then
  emit firewall.firewalld timeout $((10 * pace)) firewall-cmd --list-all-zones
fi
