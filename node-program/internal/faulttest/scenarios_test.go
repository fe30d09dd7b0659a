package faulttest

import "strings"

// Each subject has a node of its own, and its scenarios run there in this order.
var scenarios = map[string][]scenario{"handover": ofHandover, "host": ofHost, "probe": ofProbe, "flows": ofFlows, "baseline": ofBaseline}

const (
	folder, live = "/var/lib/cni-migrate/handover", "/run/cni-migrate-handover"
	plugins      = "/var/lib/rancher/k3s/data/cni"

	standBy = `{"network":"flannel","tried":"",
		"settings":{"families":[{"router":"10.42.0.1","own":"10.42.0.0/24","cluster":"10.42.0.0/16"}],
			"flannelMtu":1450,"ciliumMtu":1450,"flannelLink":"flannel.1","fence":{"device":"uplink","port":8473}},
		"flannelRoutes":[{"to":"10.42.1.0/25","protocol":197,"device":"flannel.1"}],
		"ciliumRoutes":[{"to":"10.42.1.0/25","protocol":197,"device":"cilium_host"}],
		"peers":[{"router":"192.0.2.1","flannel":"192.0.2.1"}]}`
	standDown = `{"network":"flannel","pluginFolder":"` + plugins + `","routes":[{"to":"10.42.1.0/24","device":"flannel.1"}]}`
	plugIn    = `{"pluginFolder":"` + plugins + `","configuration":"ours"}`
	// A switch goes on without the open connections, and so without this setting.
	forConnections = `cni-migrate-conntrack\.conf`
	// At once, and for good.
	toCilium  = `{"network":"cilium","atMs":0,"forMs":1000000000000,"earlyMs":0,"lateMs":1000000000000}`
	toFlannel = `{"network":"flannel","atMs":0,"forMs":1000000000000,"earlyMs":0,"lateMs":60000}`
)

var ofHandover = []scenario{
	{
		name: "stand-by", given: standBy, shows: `^\+10.42.1.0/25 dev flannel.1`,
		prepare: []string{"ask stand-down " + standDown, "remove /run/sysctl.d " + folder + " " + live, "ip route flush 10.42.1.0/24"},
		// A node that can't read its former network takes that for Cilium, so that no pod opens.
		mayDiffer: forConnections + `|handover/(closing|protecting)`,
	},
	{
		name: "stand-down", given: standDown, shows: `^\+10.42.1.0/24 dev flannel.1`,
		prepare: []string{"ip route flush 10.42.1.0/24", "ask stand-by " + standBy, "ask boot", "ask plug-in " + plugIn},
	},
	{
		name: "boot", shows: `^\+-A POSTROUTING`,
		prepare: []string{"ask stand-down " + standDown, "ask stand-by " + standBy},
		// The keeper comes next, and repairs these.
		mayDiffer: `handover/(network|lock)|handle 0xc2`,
	},
	{name: "plug-in", given: plugIn, prepare: []string{"remove " + plugins + "/cni-migrate /var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist"}, shows: `^\+.*conflist:ours`},
	{
		name: "take-over", given: `{"pluginFolder":"` + plugins + `"}`, shows: `^-.*running:earlier`,
		prepare: []string{"write " + folder + "/running earlier", "write /run/units/cni-migrate-handover.service earlier", "ln -sf /bin/sh " + plugins + "/cni-migrate"},
	},
	{name: "ask", given: "{}", prepare: []string{"write " + folder + "/decision flannel"}, shows: `^\+.*decision:cilium`},
	{name: "clock", given: "{}", shows: `uptime`},
	{name: "release", given: "{}", prepare: []string{"write " + folder + "/decision flannel", "ask adopt"}, shows: `^\+veth1`},
	{name: "adopt", given: "{}", prepare: []string{"ask release"}, shows: `^\+.*endpoint:exists`},
	{
		name: "try-release", prepare: []string{"remove " + folder + "/tried", "attach cilium_host egress cil_from_host"}, shows: `^\+.*tried:table same`,
		given: `{"apiService":"10.43.0.1:443","packets":[{"name":"first","by":"10.42.0.7","frame":"AAAAAAAAAAAAAAAAAAAAAAAAAAAA"}]}`,
	},
	{name: "look", given: "{}", prepare: []string{"[ -e /sys/class/net/cilium_vxlan ] || ip link add cilium_vxlan type bridge"}, shows: `"clear"`, admits: `"unknown"`},
	{
		name: "get-ready", given: "{}", shows: `^\+cilium_host .*scope global`,
		prepare: []string{"iptables -t nat -F; ip address flush dev cilium_host; ip address add 10.42.0.1/32 dev cilium_host scope link"},
	},
	{name: "measure", given: `{"network":"cilium"}`, prepare: []string{"remove " + live + "/ahead"}, shows: `^\+.*/ahead`},
	{name: "propose", given: toFlannel, prepare: []string{"ask propose " + toCilium}, shows: `^\+.*handle 0xc1`, mayDiffer: forConnections},
	{name: "propose", given: toCilium, prepare: []string{"ask propose " + toFlannel}, shows: `^-.*handle 0xc1`, mayDiffer: forConnections},
	{name: "renew", given: `{"network":"cilium","forMs":10000}`, prepare: []string{"remove " + live + "/proposal"}, shows: `^\+.*proposal:cilium`},
	{name: "uncommit", given: "{}", prepare: []string{"ask commit", "remove /var/lib/cni/networks /var/lib/cni/flannel"}, shows: `^-.*/committed`},
	{
		name: "commit", given: "{}", prepare: []string{"write " + folder + "/committed", "ask uncommit"}, shows: `^\+.*/committed`,
		// The pod's routes, and the filter that shortens the wait of new pods.
		mayDiffer: `^.10\.42\.0\.\S+ dev eth0|handle 0xc3|pref 197|clsact .* dev lo`,
	},
	{
		name: "hold", given: `{"forMs":10000,"waitMs":0,"released":["10.42.0.8"]}`, shows: `"waiting":\[{"address":"10.42.0.9"`,
		prepare: []string{"remove /etc/cni/net.d/cbr0 " + live + "/holds-until", "write " + live + "/held/b2 10.42.0.8", "write " + live + "/held/c3 10.42.0.9"},
	},
	{name: "identify", given: `{"addresses":["10.42.0.7"]}`, shows: `"identities":\[1000\]`},
	{name: "stay", given: "{}", prepare: []string{"remove " + folder + "/stays"}, shows: `^\+.*/stays`, mayDiffer: forConnections},
	{
		name: "try-way-back", given: "{}", shows: `"unprotected":\["shop/web"\]`,
		prepare: []string{"! iptables -N KUBE-ROUTER-FORWARD 2>/dev/null || iptables -A FORWARD -j KUBE-ROUTER-FORWARD"},
	},
}

const (
	ciliumsRules = `ip -force -batch - 2>/dev/null <<END || :
link add cilium_vxlan type bridge
rule add pref 100 lookup local
rule delete pref 0
rule add pref 9 fwmark 0x200/0xf00 lookup 2004
END
`
	directRoute = "ip route replace 10.42.1.0/24 via 192.0.2.2 proto kernel; "
)

var (
	asMoved = "[ ! -e /sys/class/net/veth1 ] || ip link set veth1 down name " + lxc + " alias veth1; ip link set " + lxc + " mtu 1450 up; ip -n pod link set eth0 mtu 1450"
	ofHost  = []scenario{
		{name: "try-needs", given: "{}", prepare: []string{"remove /var/lib/cni-migrate"}, shows: `a need`, admits: `run a program`},
		{name: "empty-raw-table", given: "{}", prepare: []string{"nft add table ip raw"}, shows: `^-table ip raw`},
		{name: "restore-sysctls", given: `{"saved":["net.ipv4.ip_early_demux 1"]}`, prepare: []string{"write /proc/sys/net/ipv4/ip_early_demux 0"}, shows: `^\+.*demux:1`},
		{name: "apply-policies-again", given: "{}", prepare: []string{"write /run/units/mode default\n", "remove /run/units/modes"}, shows: `never was set`},
		{name: "copy-routes", given: "{}", prepare: []string{directRoute, "ask drop-copied-routes"}, shows: `^\+10.42.1.0/24 .*table 198`},
		{name: "drop-copied-routes", given: "{}", prepare: []string{"ask copy-routes"}, shows: `^-10.42.1.0/24 .*table 198`},
		{
			name: "free-devices", given: "{}", shows: `^-.*cil_to_netdev`,
			prepare: []string{"attach uplink ingress cil_from_netdev", "attach uplink egress cil_to_netdev", "mkdir -p /sys/fs/bpf/cilium/devices/eth1/links; ln -sfn none /sys/fs/bpf/cilium/devices/eth1/links/cil_to_netdev"},
		},
		{
			name: "portmap-again", given: `{"network":"cbr0"}`, shows: `^\+.*portmap:a1`,
			prepare: []string{"remove /run/units/portmap /var/lib/cni/results", "write /var/lib/cni/results/cilium-a1-eth0 " + cached},
		},
		{name: "repair-pods", given: "{}", prepare: []string{asMoved}, shows: `^\+lxc.* mtu 1500`},
		{name: "look-at-moved", given: "{}", shows: `"like":\["shop/web"\]`},
		{name: "guard-save", prepare: []string{"attach uplink egress cil_to_netdev", "remove /run/guard/network", "write /run/guard/holds-agent"}, shows: `^\+run/guard/network:.*uplink egress`},
		{
			name: "guard-restore", shows: `^\+uplink .*192.0.2.1/24`,
			prepare: []string{
				ciliumsRules + "ip address flush dev uplink; ip link set uplink down; mkdir -p /sys/fs/bpf/cilium/devices/eth2/links; ln -sfn none /sys/fs/bpf/cilium/devices/eth2/links/cil_to_netdev",
				"attach uplink ingress cil_from_netdev", "write /run/guard/sysctls net.ipv4.ip_early_demux 1", "write /proc/sys/net/ipv4/ip_early_demux 0",
			},
		},
		{
			name: "cilium-leftovers", given: `{"files":["/opt/cni/bin/cilium-cni"],"kept":[]}`, shows: `^-cilium_vxlan`,
			prepare: []string{
				ciliumsRules + "ip route replace local default dev lo table 2004; mkdir -p /run/cilium/cgroupv2; mount -t tmpfs none /run/cilium/cgroupv2",
				"attach uplink ingress cil_from_netdev", "write /opt/cni/bin/cilium-cni", "write /run/cilium/state",
				"remove /etc/cni/net.d/other.conf", "write /etc/cni/net.d/other.conf.cilium_bak",
			},
		},
	}
)

const (
	toWeb   = `{"id":"web","netns":"/run/netns/pod","address":"10.42.0.1","port":80,"kind":"http"}`
	follow  = `{"folder":"/run/cni-migrate-probe","unit":"probe","targets":[],"intervalMs":1,"attemptMs":1,"lifetimeMs":1}`
	token   = `{"token":"aa"}`
	listen  = `{"token":"aa","forMs":600000,"address":"192.0.2.1","ports":[{"protocol":"tcp","port":8472},{"protocol":"udp","port":8472}],"expected":1}`
	paths   = `{"token":"aa","node":"n1","attemptMs":1000,"paths":[{"id":1,"protocol":"udp","address":"192.0.2.1","port":8472},{"id":2,"protocol":"tcp","address":"192.0.2.1","port":8472},{"id":3,"protocol":"icmp","address":"192.0.2.1","port":0}]}`
	expect  = `{"token":"aa","forMs":600000,"isIpv6":false,"sinks":[{"netns":"/run/netns/pod","marks":["0123456789abcdef"]}]}`
	send    = `{"sources":[{"target":{"id":"","netns":"-","address":"10.42.0.7","port":53,"kind":"udp"},"datagrams":[{"mark":"0123456789abcdef","bytes":20}]}]}`
	monitor = `{"token":"aa","forMs":600000}`
	// A fault may leave the holder's socket. migrate never uses a token twice.
	freeToken = "remove /run/cni-migrate-held.aa"
)

var ofProbe = []scenario{
	{name: "connect-probe", given: `{"attemptMs":60000,"targets":[` + toWeb + `]}`, shows: `"said":"hello"`, admits: `"outcome":"other"`},
	{name: "large-packets", given: `{"targets":[` + toWeb + `]}`, shows: `"passed"`, admits: `"unknown"`},
	{name: "try-fresh-pod", given: `{"uid":"u1","targets":[{"id":"web","netns":"","address":"10.42.0.1","port":80,"kind":"tcp"}],"networkWithinMs":60000,"forMs":99}`, shows: `"ok"`, admits: `"outcome":"other"`},
	{
		name: "large-packets", given: `{"targets":[{"id":"pod","netns":"-","address":"10.42.0.7","port":0,"kind":"ping"}]}`,
		shows: `"passed"`, admits: `"unknown"`,
	},
	{
		name: "try-new-pod", shows: `"outcome":"ok".*"id":"web".*"outcome":"ok"`, admits: `"outcome":"other"|"failure":"[^"]`,
		given:   `{"token":"aa","networks":"/run/test/net.d","plugins":"/run/test","namespace":"shop","name":"web","withinMs":60000,"attemptMs":60000,"targets":[` + toWeb + `]}`,
		prepare: []string{`write /run/test/net.d/05.conflist {"cniVersion":"0.3.1","name":"test","plugins":[{"type":"wire"},{"type":"cni-migrate"}]}`, "remove /run/cni-migrate-aa"},
	},
	{name: "follow-targets", given: follow, prepare: []string{"remove /run/cni-migrate-probe", "write /run/units/probe.service earlier"}, shows: `^\+.*/began`},
	{
		name: "finish-probe", given: `{"folder":"/run/cni-migrate-probe","unit":"probe","withinMs":60000}`, shows: `^\+.*/end`,
		prepare: []string{"remove /run/cni-migrate-probe/end /run/units/probe.service"},
	},
	{name: "listen-on-paths", given: strings.Replace(listen, `"expected":1`, `"expected":0`, 1), prepare: []string{"try end-paths " + token, freeToken}, shows: `"tcp".*"udp"`},
	{name: "try-paths", given: paths, shows: `"sent".*"open".*"open"`, admits: `"not-tried"`},
	{name: "end-paths", given: token, prepare: []string{"try end-paths " + token, freeToken, "ask listen-on-paths " + listen, "ask try-paths " + paths}, shows: `"from":"n1"`},
	{name: "expect-datagrams", given: expect, prepare: []string{"try count-datagrams " + token, freeToken}, shows: `^\+table ip cni_migrate_aa`, admits: `"expecting":\[\]`},
	{name: "send-datagrams", given: send, shows: `"sent":\["0123`, admits: `"sent":\[\]`},
	{name: "count-datagrams", given: token, prepare: []string{"try count-datagrams " + token, freeToken, "ask expect-datagrams " + expect, "ask send-datagrams " + send}, shows: `"packets":1`},
	{name: "watch-drops", given: monitor, prepare: []string{"try end-paths " + token, freeToken}, shows: `^\+run/cni-migrate-held`},
	{name: "read-drops", given: token, prepare: []string{"try end-paths " + token, freeToken, "ask watch-drops " + monitor}, shows: `Press Ctrl-C`},
	{
		name: "look-into-pods", given: `{"pods":[{"netns":"/run/netns/other","destinations":["127.0.0.1"]}],"times":1}`, shows: `"local".*PERMANENT.*lookup main.*224.0.0.1.*nft table`,
		prepare: []string{`[ ! -e /run/netns/other ] || exit 0; ip netns add other
			ip netns exec other sh -ec 'nft add table ip own; echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6; ip link set lo up
				ip link add eth0 up type bridge; ip neigh add 192.0.2.9 lladdr 02:00:00:00:00:09 dev eth0'`},
		admits: `"kind":"E`,
	},
	{name: "read-attachments", given: `{"withinMs":600000}`, shows: `shop/web`},
}

const (
	naming = `"naming":{"suffix":"-x$","own":["192.0.2.1"],"nodes":["192.0.2.1"]}`
	record = `{` + naming + `,"forMs":60000,"keptMs":0}`
	list   = `"watchList":{"worked":[],"routers":[],"ranges":[]}`
	// An entry of conntrack that lasts.
	talk = "conntrack -I -p udp -s 10.42.0.7 -d 192.0.2.9 --sport 9 --dport 53 -t 600 -u SEEN_REPLY 2>&1 || :"
)

var ofFlows = []scenario{
	{name: "glance-at-flows", given: `{` + naming + `}`, prepare: []string{talk}, shows: `^\+flow pod:shop/web`},
	{name: "record-flows", given: record, prepare: []string{"ask finish-flows"}, shows: `^\+.*flows.service:runs`},
	{
		name: "finish-flows", given: "{}", prepare: []string{"ask record-flows " + record, "write /run/cni-migrate-flows/table own 10.42.0.9"}, shows: `^\+own 10.42.0.9`,
		// The last reading. The line "record" says that it is missing.
		mayDiffer: `^-(record|pod|flow|host) `,
	},
	{name: "watch-flows", given: `{` + naming + `,"forMs":60000,` + list + `}`, prepare: []string{"write /run/cni-migrate-drops/table old"}, shows: `^-.*table:old`},
	{name: "renew-watcher", given: `{` + list + `}`, prepare: []string{"write /etc/systemd/system/cni-migrate-drops.service earlier"}, shows: `"isRenewed":true`},
}

var ofBaseline = []scenario{
	{
		name: "sample-rejects", given: `{"lengthMs":1,"spentMs":0,"sinceMs":0,"savers":"echo ip iptables-save","reduce":"/^[*]/"}`,
		shows: `"state":"\*filter`, admits: `"failures":\["`,
	},
	{name: "watch-openings", given: monitor, prepare: []string{"try read-openings " + token, freeToken}, shows: `^\+run/cni-migrate-held`},
	{
		name: "read-openings", given: token, shows: `"pod":"shop/web".*"outcome":"answered"`,
		prepare: []string{"try read-openings " + token, freeToken, "ask watch-openings " + monitor, `ask connect-probe {"attemptMs":60000,"targets":[` + toWeb + `]}`},
	},
	{name: "read-kube-proxy", given: "{}", shows: `"mode":"iptables".*kubeproxy`},
	{
		name: "read-containers", given: `{"sinceMs":0}`, shows: `xtables lock.*"program":"xtables-`,
		// The test's own process passes for a container.
		prepare: []string{
			"write /var/log/pods/pod/container/0.log 2020-01-01T10:00:05Z stderr F xtables lock held",
			"[ -e /run/cgroup ] || { echo kubepods/pod01234567-0123-0123-0123-0123456789ab > /run/cgroup; mount --bind /run/cgroup /proc/1/cgroup; }",
		},
	},
}
