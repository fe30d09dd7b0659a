package handover

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

var web = pods.Pod{ID: "a1", Namespace: "shop", Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.42.0.7")}}

// The pod web, a stranger behind the node, and a kube-router that has started.
const addPods = `echo 1 > /proc/sys/net/ipv4/ip_forward
ip netns attach node $$
for one in web:10.42.0.7 stranger:10.42.9.9; do
	name=${one%:*} address=${one#*:}
	ip netns add $name
	ip link add to-$name up type veth peer name eth0 netns $name
	ip route add $address dev to-$name
	printf "link set eth0 up\naddress add $address/32 dev eth0\nroute add default via 10.42.0.1 dev eth0 onlink\n" | ip -n $name -batch -
done
mkdir -p /var/lib/cni/results /run/no-keys
echo '{"containerId":"a1","cniArgs":[["K8S_POD_NAMESPACE","shop"],["K8S_POD_NAME","web"]],
	"result":{"interfaces":[{"sandbox":"/run/netns/web"}],"ips":[{"address":"10.42.0.7/24"}]}}' > /var/lib/cni/results/cbr0-a1-eth0
iptables -N KUBE-ROUTER-FORWARD
iptables -A FORWARD -m comment --comment 'kube-router netpol - TEMCG2JMHZYE7H7T' -j KUBE-ROUTER-FORWARD`

// withPolicy runs a test on a node on Cilium, whose API has a policy of these types for web.
func withPolicy(t *testing.T, types string, test func(node testNode, api *httptest.Server)) {
	onNode(t, func(node testNode) {
		nettest.Sh(t, addPods)
		answers := map[string]string{
			"/api/v1/namespaces/shop/pods/web": `{"metadata":{"labels":{"app":"web"}},"status":{"podIP":"10.42.0.7"}}`,
			"/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies": `{"items":[
				{"spec":{"podSelector":{"matchLabels":{"app":"other"}},"policyTypes":["Ingress","Egress"]}},
				{"spec":{"podSelector":{"matchLabels":{"app":"web"}},"policyTypes":[` + types + `]}}]}`,
		}
		api := httptest.NewTLSServer(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
			fmt.Fprint(response, answers[request.URL.Path]) //nolint:errcheck // a client that has gone is no fault of the test
		}))
		key, err := x509.MarshalPKCS8PrivateKey(api.TLS.Certificates[0].PrivateKey)
		certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
		for file, text := range map[string][]byte{
			"kubelet.kubeconfig": []byte("server: " + api.URL), "server-ca.crt": certificate,
			"client-k3s-controller.crt": certificate, "client-k3s-controller.key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		} {
			err = errors.Join(err, os.WriteFile("/run/no-keys/"+file, text, 0o600))
		}
		nettest.Must(t, errors.Join(err, node.propose(requests.Cilium, 0, longMs)))
		test(node, api)
	})
}

// sync writes what kube-router has for web's address, with comments that no release has. Its policies allow everything, so only our
// rules drop a packet.
func (node testNode) sync(generation, ingress string) {
	chain := "KUBE-POD-FW-" + generation
	nettest.Sh(node.t, `iptables-restore --noflush <<END
*filter
:KUBE-ROUTER-FORWARD -
:`+chain+` -
:`+byPolicy+` -
:`+byDefault+` -
-A `+chain+` -s 10.42.0.7 -m comment --comment "leaving" -j `+byDefault+`
-A `+chain+` -d 10.42.0.7 -m comment --comment "arriving, by -j DROP" -j `+ingress+`
-A KUBE-ROUTER-FORWARD -d 10.42.0.7 -m comment --comment "for a pod" -j `+chain+`
COMMIT
END`)
}

const byPolicy, byDefault = "KUBE-NWPLCY-AAAAAAAAAAAAAAAA", "KUBE-NWPLCY-DEFAULT"

// answerAsUnborn makes the API say that web has no address yet, until the function that it returns is called.
func answerAsUnborn(api *httptest.Server) (start func()) {
	var isBorn atomic.Bool
	answer := api.Config.Handler
	api.Config.Handler = http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		if isBorn.Load() || !strings.HasSuffix(request.URL.Path, "/pods/web") {
			answer.ServeHTTP(response, request)
		} else {
			fmt.Fprint(response, `{"metadata":{"labels":{"app":"web"}}}`) //nolint:errcheck // a client that has gone is no fault of the test
		}
	})
	return func() { isBorn.Store(true) }
}

// age makes the switch to flannel as old as pods can be closed.
func (node testNode) age() {
	nettest.Must(node.t, os.Chtimes(node.state.Closing, time.Time{}, time.Now().Add(-closesFor)))
}

func (node testNode) opened() string {
	text, err := store.Text(node.state.Opened)
	nettest.Must(node.t, err)
	return text
}

// expectOpen takes the paths on which a new connection must work: in, out, and to-node. The node must always reach its pod.
func (node testNode) expectOpen(paths string) {
	node.t.Helper()
	for path, ends := range map[string][2]string{
		"in": {"/run/netns/stranger", "10.42.0.7"}, "out": {"/run/netns/web", "10.42.9.9"},
		"to-node": {"/run/netns/web", "10.42.0.1"}, "from-node": {"/run/netns/node", "10.42.0.7"},
	} {
		mustWork, patience := strings.Contains(paths+" from-node", path), 200*time.Millisecond
		if mustWork {
			patience = time.Minute
		}
		client, err := netns.GetFromPath(ends[0])
		nettest.Must(node.t, err)
		err = kernel.OnOwnThread(func() (err error) {
			if err = netns.Set(client); err == nil {
				_, err = net.DialTimeout("tcp", ends[1]+":9", patience)
			}
			return err
		})
		// Nothing listens, so a reset shows that the SYN has arrived.
		if client.Close(); errors.Is(err, unix.ECONNREFUSED) != mustWork {
			node.t.Fatalf("%s must work: %t, got %v\n%s", path, mustWork, err, nettest.Sh(node.t, "iptables -t mangle -S"))
		}
	}
}

const allPaths = "in out to-node"

func (node testNode) isClosed() bool {
	return strings.Contains(nettest.Sh(node.t, "iptables -t mangle -S"), "CNI-MIGRATE-CLOSED")
}

func TestANewPodStaysClosedUntilKubeRouterEnforcesItsPolicy(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, api *httptest.Server) {
		start, up := answerAsUnborn(api), node.catchUp()
		expectAfterRound := func(paths string) {
			t.Helper()
			_, err := up.round()
			nettest.Must(t, err)
			node.expectOpen(paths)
		}
		nettest.Must(t, node.protectNew(web))
		node.expectOpen(allPaths)
		nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		node.expectOpen("")

		// A pod that has ended had the address, and a policy.
		node.sync("A", byPolicy)
		expectAfterRound("out to-node")
		start()
		expectAfterRound("out to-node")
		node.sync("B", byDefault)
		expectAfterRound("out to-node")

		node.startKeeper()
		node.sync("C", byPolicy)
		nettest.Await(func() bool { return !node.isClosed() })
		if node.expectOpen(allPaths); node.opened() != "" {
			t.Fatalf("it has opened %s because the time was up", node.opened())
		}
	})
}

func TestAPodOpensInTimeAndIsNamedIfTheRulesCannotBeRead(t *testing.T) {
	for name, script := range map[string]string{
		"another structure": "iptables -N NETPOL-POD; iptables -A KUBE-ROUTER-FORWARD -d 10.42.0.7 -j NETPOL-POD",
		"no listing": `printf '#!/bin/sh\n[ "$*" != "-w 2 -S" ] && exec /usr/sbin/iptables "$@"\n' > /usr/local/sbin/iptables
			chmod +x /usr/local/sbin/iptables`,
	} {
		t.Run(name, func(t *testing.T) {
			withPolicy(t, `"Ingress"`, func(node testNode, _ *httptest.Server) {
				nettest.Sh(t, script)
				nettest.Must(t, errors.Join(node.propose(requests.Flannel, 0, longMs), node.protectNew(web)))
				node.expectOpen("out to-node")

				node.age()
				node.startKeeper()
				nettest.Await(func() bool { return !node.isClosed() })
				if node.expectOpen(allPaths); node.opened() != "shop/web" {
					t.Fatalf("it names %q", node.opened())
				}
			})
		})
	}
}

func TestAPodThatHasJustStartedIsOpenedWithoutAnAlarm(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, api *httptest.Server) {
		start, up := answerAsUnborn(api), node.catchUp()
		nettest.Must(t, errors.Join(node.propose(requests.Flannel, 0, longMs), node.protectNew(web)))
		_, unbornErr := up.round()
		start()
		node.age()
		_, err := up.round()
		if nettest.Must(t, errors.Join(unbornErr, err)); node.isClosed() || node.opened() != "" {
			t.Fatalf("the pod is still closed, or it names %q", node.opened())
		}
	})
}

func TestTheWayBackIsProvedOnlyByRulesThatRestrictThePod(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, api *httptest.Server) {
		start := answerAsUnborn(api)
		expect := func(wanted string) {
			t.Helper()
			if answer, err := node.TryWayBack(nothing{}); err != nil || strings.Join(answer.Unprotected, " ") != wanted {
				t.Fatalf("got %v and %v, want %q", answer, err, wanted)
			}
		}
		expect("")
		start()
		expect("shop/web")
		node.sync("A", byDefault)
		expect("shop/web")
		node.sync("B", byPolicy)
		expect("")
	})
}

func TestAPodThatStartsDuringTheSwitchIsClosedOnlyWhereAPolicyApplies(t *testing.T) {
	withPolicy(t, `"Egress"`, func(node testNode, _ *httptest.Server) {
		nettest.Fill(t, "/run")
		nettest.Must(t, errors.Join(node.propose(requests.Flannel, 0, longMs), node.protectNew(web)))
		node.expectOpen("in")

		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		if node.expectOpen(allPaths); node.isClosed() {
			t.Fatal("the chain is left on Cilium")
		}
	})
}

func TestLongAfterTheSwitchPodsStartAsBeforeTheMove(t *testing.T) {
	withPolicy(t, `"Ingress","Egress"`, func(node testNode, _ *httptest.Server) {
		nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		node.age()
		nettest.Must(t, node.protectNew(web))
		node.expectOpen(allPaths)
	})
}

func TestAfterACommitEveryPodWaitsForKubeRouter(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, _ *httptest.Server) {
		nettest.Must(t, store.Put(node.state.Committed, "", 0o600))
		if _, err := node.Uncommit(nothing{}); err == nil || !strings.Contains(err.Error(), "first sync") {
			t.Fatalf("got %v, want it to wait for the first sync", err)
		}
		node.sync("A", byDefault)
		_, err := node.Uncommit(nothing{})
		nettest.Must(t, errors.Join(err, node.propose(requests.Flannel, 0, longMs)))
		node.expectOpen("out to-node")

		node.age()
		if nettest.Must(t, node.awaitOpen()); node.isClosed() || node.opened() != "shop/web" {
			t.Fatalf("the pod is still closed, or it names %q", node.opened())
		}
	})
}

func TestNoRuleOutlastsItsPod(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, _ *httptest.Server) {
		nettest.Must(t, errors.Join(node.propose(requests.Flannel, 0, longMs), node.protectNew(web)))
		nettest.Must(t, errors.Join(os.Remove("/var/lib/cni/results/cbr0-a1-eth0"), node.awaitOpen()))
		if node.isClosed() || node.opened() != "" {
			t.Fatalf("the chain is left, or it names %q", node.opened())
		}
	})
}

func TestASlowAPIClosesNoRunningPodWithoutAPolicy(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, api *httptest.Server) {
		var asked atomic.Int32
		answer := api.Config.Handler
		api.Config.Handler = http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
			if asked.Add(1) <= 2 {
				response.WriteHeader(http.StatusServiceUnavailable)
			} else {
				answer.ServeHTTP(response, request)
			}
		})
		nettest.Must(t, store.Put(node.state.Committed, "", 0o600))
		node.sync("A", byPolicy)
		_, err := node.Uncommit(nothing{})
		nettest.Must(t, errors.Join(err, node.propose(requests.Flannel, 0, longMs)))
		if node.isClosed() {
			t.Fatal("the pod is closed for egress, for which it has no policy")
		}
	})
}

func TestWithoutTheAPIAChainThatLastsIsBelieved(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, api *httptest.Server) {
		api.Close()
		nettest.Must(t, errors.Join(node.protectNew(web), node.propose(requests.Flannel, 0, longMs)))
		node.sync("A", byPolicy)
		up := node.catchUp()
		_, err := up.round()
		nettest.Must(t, err)
		node.expectOpen("in")

		for one := range up.allowsAllSince {
			up.allowsAllSince[one] = time.Now().Add(-nextSync)
		}
		_, err = up.round()
		nettest.Must(t, err)
		node.expectOpen(allPaths)
	})
}

func TestNoPodWaitsForAKubeRouterThatNeverWorked(t *testing.T) {
	withPolicy(t, `"Ingress"`, func(node testNode, _ *httptest.Server) {
		nettest.Must(t, store.Put("/var/lib/cni-migrate/origin.json", `{"hadKubeRouter":false}`, 0o600))
		nettest.Must(t, errors.Join(node.protectRunning(), node.propose(requests.Flannel, 0, longMs), node.protectNew(web)))
		node.expectOpen(allPaths)
	})
}
