package pods

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// cached returns a file of libcni, in its order. containerd hands it the pod's annotations.
func cached(annotations, ips string) string {
	return `{"kind":"cniCacheV1","containerId":"a1","config":"e30=","ifName":"eth0",` +
		`"cniArgs":[["K8S_POD_NAMESPACE","shop"],["K8S_POD_NAME","web-0"],["K8S_POD_UID","f0"]],` +
		`"capabilityArgs":{"io.kubernetes.cri.pod-annotations":{` + annotations + `}},` +
		`"result":{"interfaces":[{"name":"cni0"},{"name":"eth0","sandbox":"/var/run/netns/cni-82"}],"ips":[` + ips + `]}}`
}

const ipv4, ipv6 = `{"address":"10.42.1.8/24"}`, `{"address":"fd00:42:0:1::8/64"}`

// Without a pod's own text, which is only its name.
type fields Pod

func TestParse(t *testing.T) {
	const listed = "{a1 /var/run/netns/cni-82 shop web-0 f0 [10.42.1.8]}"
	forged := `"sandbox":"/proc/1/ns/net","containerId":"b2","result":` + strconv.Quote(`"},"result":{"ips":[{"address":"10.42.1.99/24"}]}`)
	whole := cached("", ipv4)
	for text, want := range map[string]string{
		whole:                     listed,
		cached(forged, ipv4):      listed,
		cached("", ipv6+","+ipv4): strings.Replace(listed, "]", " fd00:42:0:1::8]", 1),
		cached("", ""):            "",
		whole[:len(whole)-1]:      "",
		strings.Replace(whole, "a1", "../../x", 1): "",
	} {
		if pod, isPod := parse([]byte(text)); isPod != (want != "") || isPod && fmt.Sprint(fields(pod)) != want {
			t.Errorf("%s: %v, %v", text, pod, isPod)
		}
	}
}

func TestNoAnnotationOrDNSOptionChoosesTheNetworkThatIsEntered(t *testing.T) {
	pod, isPod := parse([]byte(`{"containerId":"a","cniArgs":[["K8S_POD_NAME","web"],["K8S_POD_UID","aa-bb"]],
		"capabilityArgs":{"dns":{"Options":["K8S_POD_UID","f0-1e"]},"io.kubernetes.cri.pod-annotations":{"netns":"/run/forged","sandbox":"/run/forged"}},
		"result":{"interfaces":[{"sandbox":"/run/own"}],"ips":[{"address":"10.42.0.9/24"}]}}`))
	if !isPod || pod.UID != "aa-bb" || pod.Netns != "/run/own" {
		t.Errorf("%+v", pod)
	}
}
