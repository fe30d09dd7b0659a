package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/containernetworking/cni/libcni"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/vishvananda/netns"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/flows"
	"cni-migrate/node-program/internal/holder"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

// attemptsInTurn is as many as a silence needs in src/traffic/probes/repeats.ts.
const attemptsInTurn = 7

// firstNetwork reads the configuration that containerd would use: the first file by its name.
func firstNetwork(folder string) (*libcni.NetworkConfigList, error) {
	files, err := libcni.ConfFiles(folder, []string{".conf", ".conflist", ".json"})
	if err != nil || len(files) == 0 {
		return nil, errors.Join(fmt.Errorf("%s has no CNI configuration", folder), err)
	}
	var list *libcni.NetworkConfigList
	if first := slices.Min(files); strings.HasSuffix(first, ".conflist") {
		list, err = libcni.NetworkConfFromFile(first)
	} else if single, readErr := libcni.ConfFromFile(first); readErr != nil { //nolint:staticcheck // containerd still reads such files
		err = readErr
	} else {
		list, err = libcni.ConfListFromConf(single) //nolint:staticcheck // the same
	}
	if err != nil {
		return nil, fmt.Errorf("reading the CNI configuration in %s: %w", folder, err)
	}
	// Our own plugin only makes a pod wait for migrate, which waits for this one.
	list.Plugins = slices.DeleteFunc(list.Plugins, func(one *libcni.PluginConfig) bool { return one.Network.Type == "cni-migrate" })
	return list, nil
}

// TryNewPod gives an empty network namespace its network as containerd would, tries it, and takes the network away again.
// The namespace has no name, so it ends with this process, and its interface with it. The agent collects an endpoint without one.
func (Node) TryNewPod(request requests.TryNewPod) (answer requests.TryNewPodAnswer, _ error) {
	if !holder.PlainToken.MatchString(request.Token) {
		return answer, fmt.Errorf("%q is no token", request.Token)
	}
	sandbox := "cni-migrate-" + request.Token
	list, err := firstNetwork(request.Networks)
	// Cilium's plugin would wait half a minute for the agent, and leave a note for it.
	if _, agentErr := cilium.HasEndpoint(sandbox); err == nil && agentErr != nil {
		err = fmt.Errorf("%w at the socket that Cilium's CNI plugin uses", agentErr)
	}
	if err != nil {
		return failed(err)
	}
	var namespace netns.NsHandle
	if err := kernel.OnOwnThread(func() (err error) { namespace, err = netns.New(); return err }); err != nil { //nolint:wrapcheck // wrapped below
		return answer, fmt.Errorf("making a network namespace: %w", err)
	}
	defer namespace.Close()
	path := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), namespace)
	// Not containerd's own cache, in which the keeper would take it for a pod.
	cache := "/run/" + sandbox
	plugins := libcni.NewCNIConfigWithCacheDir([]string{request.Plugins}, cache, nil)
	call := &libcni.RuntimeConf{ContainerID: sandbox, NetNS: path, IfName: "eth0", Args: [][2]string{
		{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", request.Namespace}, {"K8S_POD_NAME", request.Name}, {"K8S_POD_INFRA_CONTAINER_ID", sandbox},
	}}
	address, err := addNetwork(plugins, list, call, request.WithinMs)
	if err == nil {
		answer.Attempts, err = tryFromAndTo(path, address, request)
	} else {
		answer, err = failed(err)
	}
	return answer, errors.Join(err, removeNetwork(plugins, list, call, request.WithinMs), errs.Wrap(os.RemoveAll(cache), "removing %s", cache))
}

// failed answers why a pod gets no network, unless the fault is this process' own.
func failed(err error) (answer requests.TryNewPodAnswer, _ error) {
	if errs.IsLocalFault(err) {
		return answer, fmt.Errorf("starting a sandbox: %w", err)
	}
	text := strings.Map(printable, errs.OneLine(err))
	return requests.TryNewPodAnswer{Failure: text[:min(len(text), 300)]}, nil
}

func addNetwork(plugins libcni.CNI, list *libcni.NetworkConfigList, call *libcni.RuntimeConf, withinMs int) (address netip.Addr, _ error) {
	ctx, cancel := context.WithDeadline(context.Background(), after(withinMs))
	defer cancel()
	given, err := plugins.AddNetworkList(ctx, list, call)
	if ctx.Err() != nil {
		return address, fmt.Errorf("its CNI plugins did not end within %v", milliseconds(withinMs))
	} else if err != nil {
		return address, err //nolint:wrapcheck // it names the plugin
	}
	result, err := current.GetResult(given)
	if err != nil {
		return address, fmt.Errorf("reading the result of its CNI plugins: %w", err)
	}
	for _, one := range result.IPs {
		if address = kernel.Addr(one.Address.IP); address.Is4() {
			return address, nil
		}
	}
	return address, errors.New("its CNI plugins gave it no IPv4 address")
}

// removeNetwork asks each plugin by itself: libcni would stop at one that is missing, before Cilium's has freed the address.
func removeNetwork(plugins libcni.CNI, list *libcni.NetworkConfigList, call *libcni.RuntimeConf, withinMs int) error {
	ctx, cancel := context.WithDeadline(context.Background(), after(withinMs))
	defer cancel()
	for _, plugin := range slices.Backward(list.Plugins) {
		alone := *list
		alone.Plugins = []*libcni.PluginConfig{plugin}
		errs.Warn(plugins.DelNetworkList(ctx, &alone, call))
	}
	return cilium.ForgetEndpoint(call.ContainerID)
}

// tryFromAndTo tries the targets from the sandbox, and its address from the node. That attempt has no id.
func tryFromAndTo(path string, address netip.Addr, request requests.TryNewPod) ([]requests.Attempt, error) {
	leave, err := enter(path)
	if err != nil {
		return nil, err
	}
	listener, err := net.ListenTCP("tcp4", nil)
	if leave(); err != nil {
		return nil, fmt.Errorf("listening in the sandbox: %w", err)
	}
	defer func() { errs.Warn(listener.Close()) }()
	targets := []requests.Target{{Netns: ofNode, Address: address.String(), Port: listener.Addr().(*net.TCPAddr).Port, Kind: "tcp"}}
	for _, target := range request.Targets {
		target.Netns = path
		targets = append(targets, target)
	}
	flows.NoteProbed(0, targets...)
	return together(targets, func(target requests.Target) (last requests.Attempt) {
		// In turn, because other nodes need a moment to learn of a new pod.
		for count := 0; count < attemptsInTurn && last.Outcome != "ok"; count++ {
			last = attempt(target, milliseconds(request.AttemptMs), false)
		}
		return last
	}), nil
}
