#!/bin/bash
# A node for ../flows.ts, in namespaces of its own. 100 pods are addresses on its loopback interface.
# $1: what puts the nodes' program there, and sets `program`
#  $2: podSuffix   $3: flows   $4: new connections a second   $5: seconds
# Prints the columns of one row.
set -eu
for folder in /run /var/lib /etc/systemd/system; do mount -t tmpfs none $folder; done
eval "$1"
ip link set lo up
ip link add flannel.1 type bridge
ip address add 10.42.0.1/24 dev lo
iptables -A OUTPUT -m conntrack --ctstate NEW
mkdir -p /run/flannel /run/netns /var/lib/cni/results /var/lib/cni-migrate/flows
printf 'FLANNEL_NETWORK=10.42.0.0/16\nFLANNEL_SUBNET=10.42.0.1/24\n' >/run/flannel/subnet.env
for n in {2..101}; do
  : >"/run/netns/$n"
  printf '{"containerId":"%s","config":"%02000d","cniArgs":[["K8S_POD_NAMESPACE","shop"],["K8S_POD_NAME","app%s-k7m2p"],["K8S_POD_UID","u"]],"result":{"interfaces":[{"sandbox":"/run/netns/%s"}],"ips":[{"address":"10.42.0.%s/24"}]}}' \
    "$n" 0 "$n" "$n" "$n" >"/var/lib/cni/results/cbr0-$n-eth0"
done
echo "$(($(date +%s) + 3600)) 0 $2 192.168.77.11 192.168.77.11" >/var/lib/cni-migrate/flows/settings

# UDP stays in conntrack for 30 s.
python3 -c '
import itertools, socket as s, sys, time
flows, rate = map(int, sys.argv[1:])
server = s.socket(type=s.SOCK_DGRAM)
server.bind(("", 7000))
server.setsockopt(s.IPPROTO_IP, 8, 1)
began = time.monotonic()
for n in itertools.count():
    time.sleep(max(0, began + n / rate - time.monotonic()) if n % 10 == 0 else 0)
    with s.socket(type=s.SOCK_DGRAM) as client:
        client.bind((f"10.42.0.{2 + n % flows % 100}", 0))
        client.sendto(b"?", (f"10.42.0.{2 + n % flows // 100}", 7000))
        _, info, _, peer = server.recvmsg(9, 99)
        server.sendmsg([b"!"], info, 0, peer)
' "$3" "$4" &
# shellcheck disable=SC2154 # $1 sets it
"$program" record &
recorder=$!
conntrack -E -e NEW,UPDATE -b 8000000 >/dev/null 2>&1 &
events=$!
sleep "$5"

percent() { awk -v s="$2" '{ printf "%.1f", ($14 + $15 + $16 + $17) / s }' "/proc/$1/stat"; }
file=/run/cni-migrate-flows/table
echo "$(conntrack -C) $(grep -c ^flow $file) $(($(wc -c <$file) / 1000)) $(awk '/^record/ { print $4 }' $file)" \
  "$(percent $recorder "$5") $(percent $events "$5")"
