package probe

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// withPod gives the node a pod, and a web server on port 80. Port 81 is closed, 82 is dropped, and 83 never answers.
func withPod(t *testing.T) (target func(id, kind string, port int) requests.Target) {
	nettest.Sh(t, `ip netns add pod; touch /run/netns/unmounted
		ip link add end up type veth peer name eth0 netns pod; ip address add 10.42.0.1/24 dev end
		ip -n pod address add 10.42.0.7/24 dev eth0; ip -n pod link set eth0 up
		iptables -A INPUT -p tcp --dport 82 -j DROP`)
	web, err := net.Listen("tcp", "10.42.0.1:80")
	nettest.Must(t, err)
	go func() {
		panic(http.Serve(web, http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
			client, _, _ := strings.Cut(request.RemoteAddr, ":")
			_, err := io.WriteString(answer, "hello\n\x1b"+client+"\n")
			errs.Warn(err)
		})))
	}()
	silent, err := net.Listen("tcp", "10.42.0.1:83")
	nettest.Must(t, err)
	t.Cleanup(func() { nettest.Must(t, silent.Close()) })
	return func(id, kind string, port int) requests.Target {
		return requests.Target{ID: id, Netns: "/run/netns/pod", Address: "10.42.0.1", Port: port, Kind: kind}
	}
}

func TestEachAttemptHasItsOutcome(t *testing.T) {
	nettest.OnNode(t, func() {
		target := withPod(t)
		// Each has the outcome that it must have as its id.
		away, ended, unmounted := target("unreachable", "tcp", 80), target("no-netns", "tcp", 80), target("no-netns", "tcp", 80)
		away.Address, ended.Netns, unmounted.Netns = "192.0.2.1", "/run/netns/ended", "/run/netns/unmounted"
		answered, err := Node{}.ConnectProbe(requests.ConnectProbe{AttemptMs: 600_000, Targets: []requests.Target{
			target("ok", "http", 80), target("ok", "tcp", 80), target("ok", "forbidden", 80), target("refused", "tcp", 81), away, ended, unmounted,
		}})
		nettest.Must(t, err)
		unanswered, err := Node{}.ConnectProbe(requests.ConnectProbe{AttemptMs: 200, Targets: []requests.Target{
			target("timeout", "tcp", 82), target("timeout", "http", 83),
		}})
		nettest.Must(t, err)
		for at, one := range append(answered.Attempts, unanswered.Attempts...) {
			if one.Outcome != one.ID {
				t.Errorf("attempt %d: %s, want %s", at, one.Outcome, one.ID)
			}
		}
		if said := answered.Attempts[0].Said; said == nil || *said != "10.42.0.7" {
			t.Errorf("the server did not see the pod: %+v", answered.Attempts[0])
		}
	})
}

func TestLargePacketsAreStuckWhereOnlySmallOnesPass(t *testing.T) {
	nettest.OnNode(t, func() {
		target := withPod(t)
		nettest.Sh(t, "iptables -A INPUT -p tcp --dport 80 -m length --length 1000: -j DROP")
		answer, err := Node{}.LargePackets(requests.LargePackets{Targets: []requests.Target{
			target("passed", "", 83), target("stuck", "", 80), target("unknown", "", 81),
		}})
		nettest.Must(t, err)
		for _, one := range answer.Results {
			if one.Result != one.ID {
				t.Errorf("%s, want %s", one.Result, one.ID)
			}
		}
	})
}

func TestTheLoopTakesNewTargetsAndWaitsForItsLastAttempts(t *testing.T) {
	nettest.OnNode(t, func() {
		target := withPod(t)
		t.Chdir(t.TempDir())
		follow := func(targets ...requests.Target) {
			text, err := json.Marshal(requests.FollowTargets{Targets: targets, IntervalMs: 50, AttemptMs: 1000})
			nettest.Must(t, errors.Join(err, store.Save(requestFile, string(text))))
		}
		count := func(id, outcome string) int {
			text, err := store.Text(resultsFile)
			nettest.Must(t, err)
			return len(regexp.MustCompile(`(?m)^`+id+`\t\d+\t\d+\t`+outcome).FindAllString(text, -1))
		}
		follow(target("first", "tcp", 80))
		ended := make(chan error)
		go func() { ended <- Loop() }()
		nettest.Await(func() bool { return count("first", "ok") > 1 })

		follow(target("closed", "tcp", 81), target("slow", "tcp", 82))
		nettest.Await(func() bool { return count("closed", "refused") > 0 })
		// It keeps its targets while it can't read them.
		nettest.Must(t, store.Link(requestFile, requestFile))
		before := count("closed", "refused")
		nettest.Await(func() bool { return count("closed", "refused") > before+2 })

		nettest.Must(t, errors.Join(os.WriteFile(endFile, nil, 0o600), <-ended))
		if quick, slow := count("closed", ""), count("slow", "timeout"); slow != quick {
			t.Errorf("%d rounds have begun, and %d of their slow attempts were noted", quick, slow)
		}
	})
}
