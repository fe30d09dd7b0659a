package faulttest

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/service"
)

var program = service.Programs + "/" + strings.Repeat("a", 64) + ".visit"

// The pod's end, once it is adopted.
var lxc = pods.Pod{ID: "a1"}.Lxc()

// A node on flannel with one pod. Without IPv6, because the kernel would add addresses to new links a second later.
const makeNode = `for which in all default; do echo 1 > /proc/sys/net/ipv6/conf/$which/disable_ipv6; done
echo 1 > /proc/sys/net/ipv4/conf/default/rp_filter
mkdir -p /run/test /run/units /run/guard /run/cilium /run/flannel /etc/systemd/system/multi-user.target.wants /sys/fs/bpf/tc/globals
mkdir -p /var/lib/rancher/k3s/agent/etc/cni/net.d /var/lib/rancher/k3s/data/cni /etc/cni/net.d /opt/cni/bin
touch /etc/cni/net.d/05-cilium.conflist /opt/cni/bin/cilium-cni /opt/cni/bin/loopback
printf 'FLANNEL_NETWORK=10.42.0.0/16\nFLANNEL_SUBNET=10.42.0.1/24\n' > /run/flannel/subnet.env
ip netns add pod
ip netns exec pod sh -c 'echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6'
ip -batch - <<END
link add uplink address 02:00:00:00:00:01 up type bridge
address add 192.0.2.1/24 dev uplink
link add flannel.1 address 02:00:00:00:00:02 mtu 1450 up type bridge
link add cni0 address 02:00:00:00:00:03 up type bridge
address add 10.42.0.1/24 dev cni0
link add veth1 index 50 address 02:00:00:00:00:04 mtu 1450 master cni0 up type veth peer name eth0 index 60 mtu 1450 netns pod
END
ip -n pod -batch - <<END
address add 10.42.0.7/24 dev eth0
link set eth0 up
route add 10.42.0.0/16 via 10.42.0.1
route add default via 10.42.0.1
END
iptables -A INPUT -m conntrack --ctstate NEW`

const cached = `{"containerId":"a1","cniArgs":[["K8S_POD_NAMESPACE","shop"],["K8S_POD_NAME","web"],["K8S_POD_UID","u1"]],
"capabilityArgs":{"portMappings":[{"hostPort":80}]},"result":{"interfaces":[{"sandbox":"/run/netns/pod"}],"ips":[{"address":"10.42.0.7/24"}]}}`

// Stand-ins for the host's programs. A unit is a file in /run/units, and nothing runs.
var scripts = map[string]string{
	"/usr/local/sbin/systemctl": `for unit do :; done
case $1 in
  restart) echo runs > /run/units/$unit ;;
  stop) : > /run/units/$unit ;;
  is-active) [ -s /run/units/$unit ] || exit 3 ;;
esac`,
	"/usr/local/sbin/systemd-run": `for word do
  case $word in --unit=*) unit=${word#*=} ;; --property=WorkingDirectory=*) cd ${word##*=} ;; esac
done
if [ $word = needs ]; then echo '["a need"]' > unmet; else : > began; echo runs > /run/units/$unit; fi`,
	"/run/test/wire": `ip link delete wire 2>/dev/null
[ $CNI_COMMAND = ADD ] || exit 0
ip link add wire up type veth peer name eth0 netns $CNI_NETNS && ip route add 10.42.9.9 dev wire src 10.42.0.1 &&
  printf 'link set eth0 up\naddress add 10.42.9.9/32 dev eth0\nroute add 10.42.0.1 dev eth0\n' | nsenter --net=$CNI_NETNS ip -batch - &&
  echo '{"cniVersion":"0.3.1","ips":[{"version":"4","address":"10.42.9.9/32"}]}'`,
	"/opt/cni/bin/portmap": `echo $CNI_CONTAINERID > /run/units/portmap`,
	"/usr/local/sbin/cilium-dbg": `read mode < /run/units/mode
read now _ < /proc/uptime
case "$*" in
  config) echo "PolicyEnforcement : $mode" ;;
  config*) echo ${2#*=} > /run/units/mode; echo "${2#*=} was set" >> /run/units/modes ;;
  'endpoint list') [ $mode = never ] && echo '1 Disabled ready' || echo '1 Enabled ready' ;;
  monitor*) echo 'Press Ctrl-C'; exec sleep 600 ;;
  'bpf lb list --frontends') echo '10.43.0.1:443/TCP (1) 2 0' ;;
  'bpf lb list') echo '10.43.0.1:443/TCP (1) 192.0.2.1:6443/TCP (1) (1)' ;;
  'bpf ct list global')
    rest="expires=$((${now%.*} + 100)) RxFlagsSeen=0x1a TxFlagsSeen=0x1a [ SeenNonSyn ] SourceSecurityID=0"
    echo "TCP SVC 192.0.2.7:40000 -> 10.43.0.1:443 $rest RevNAT=1 BackendID=2"
    echo "TCP OUT 192.0.2.7:40000 -> 192.0.2.1:6443 $rest RevNAT=1 BackendID=0"
    echo "TCP IN 198.51.100.7:40000 -> 192.0.2.7:80 $rest RevNAT=0 BackendID=0" ;;
esac`,
}

type node struct {
	t        *testing.T
	injector *injector
}

func (node *node) write(path, text string) {
	nettest.Must(node.t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)))
}

func (node *node) read(path string) string {
	text, err := os.ReadFile(path)
	nettest.Must(node.t, err)
	return string(text)
}

func startNode(t *testing.T, built string) *node {
	node := &node{t: t}
	nettest.Sh(t, makeNode)
	node.write(program, node.read(built))
	node.write("/var/lib/cni/results/cbr0-a1-eth0", cached)
	node.write("/run/units/mode", "default\n")
	for path, script := range scripts {
		node.write(path, "#!/bin/sh\n"+script+"\n")
	}
	node.startAgent()
	node.startAPI()
	nettest.Serve(node.t, "tcp", "127.0.0.1:10249", pages{"/metrics": "kubeproxy_sync_proxy_rules_last_timestamp_seconds 1\n", "/proxyMode": "iptables"})
	nettest.Serve(node.t, "tcp", "10.42.0.1:80", pages{"/": "hello\n"})
	node.injector = startInjector(t)
	return node
}

// prepare runs steps without faults: `ask REQUEST JSON`, `attach LINK DIRECTION PROGRAM`, `write PATH TEXT`, `remove PATH…`, or a script.
// `try` is an `ask` that may fail: the request that ends something reports the fault of the one that began it.
func (node *node) prepare(steps []string) {
	for _, step := range steps {
		verb, rest, _ := strings.Cut(step, " ")
		first, text, _ := strings.Cut(rest, " ")
		switch words := strings.Fields(rest); verb {
		case "ask", "try":
			request := exec.Command(program, first)
			request.Dir, request.Stdin = "/run/guard", strings.NewReader(cmp.Or(text, "{}"))
			if said, err := request.CombinedOutput(); err != nil && verb == "ask" {
				node.t.Fatalf("%s: %v: %s", step, err, said)
			}
		case "attach":
			nettest.Attach(node.t, words[0], words[1], words[2], 2)
		case "write":
			node.write(first, text)
		case "remove":
			nettest.Must(node.t, errs.Each(words, os.RemoveAll))
		default:
			nettest.Sh(node.t, step)
		}
	}
}

const showState = `printf 'link\naddress\nroute show table all\nrule\n' | ip -o -batch -
printf 'link\nroute\n' | ip -o -n pod -batch -
for link in /sys/class/net/*; do for side in ingress egress; do echo "filter show dev ${link##*/} $side"; done; done | tc -o -batch - | sed 's/\\filter/\nfilter/g'
tc qdisc
iptables-save
nft list tables
ip netns exec pod nft list tables
cd /
folders='run/cni-migrate* run/units run/guard run/cilium run/sysctl.d var/lib/cni* var/lib/rancher/k3s/agent/etc etc/cni etc/systemd/system/cni-migrate* opt sys/fs/bpf/cilium'
find $folders etc/systemd/system/*/cni-migrate* var/lib/rancher/k3s/data ! -type d -printf '%p %l\n' 2>/dev/null || :
grep -rs . $folders proc/sys/net/ipv4/conf/*/rp_filter proc/sys/net/ipv4/ip_early_demux || :`

// What differs from run to run: the kernel's numbers, times, random MAC addresses, and a link's carrier, which follows it late.
var changesByItself = regexp.MustCompile(`(?m)^\d+: |^#.*|\[\d+:\d+\]|\bid \d+|refcnt \d+|qlen \d+|Ms":\d+|\b\d{10}\b|probed\.\d+|` +
	`/(ahead|holds-until|holder):.*|/proposal:\d.*|(/proposal:\w+) \d+|` +
	`link/ether (0[^2]|[^0]|02:(0[^0]|[^0]))\S+|state \w+|NO-CARRIER,|,LOWER_UP|,M-DOWN| linkdown`)

// state returns the lines of all that requests change on the node, and of an answer.
func (node *node) state(answer string) string {
	// A table of flows has its lines in any order.
	var withTable struct{ Table string }
	if json.Unmarshal([]byte(answer), &withTable) == nil && withTable.Table != "" {
		answer = withTable.Table
	}
	return changesByItself.ReplaceAllString(nettest.Sh(node.t, showState)+answer, "$2")
}
