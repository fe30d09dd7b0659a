package handover

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"
	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// flannel's plugin makes the interface and gives the address, so there is one IPAM. Then the pod is adopted like the others.
const delegate = "flannel"

// Plugin is the CNI plugin for pods that start and end during the move. After an error, it ends the process.
func (node *Node) Plugin() {
	skel.PluginMainFuncs(skel.CNIFuncs{
		Add: func(call *skel.CmdArgs) error {
			if result, isBehind := behindCilium(call); isBehind {
				pod, err := podOf(call, result)
				if err == nil {
					err = waitUntilKnown(pod, filepath.Dir(ciliumsConflist))
				}
				if err := afterWait(err); err != nil {
					return err
				}
				_, err = os.Stdout.Write(result)
				return err
			}
			return node.addPod(call)
		},
		Del: func(call *skel.CmdArgs) error {
			warn(store.Remove(filepath.Join(held, call.ContainerID)))
			if _, isBehind := behindCilium(call); isBehind {
				return nil
			}
			cilium.ForgetEndpoint(call.ContainerID)
			warn(store.Remove(filepath.Join(store.Started, call.ContainerID)))
			return invoke.DelegateDel(context.Background(), delegate, call.StdinData, nil)
		},
		Check: func(call *skel.CmdArgs) error {
			if _, isBehind := behindCilium(call); isBehind {
				return nil
			}
			return invoke.DelegateCheck(context.Background(), delegate, call.StdinData, nil)
		},
	}, version.All, "cni-migrate")
}

// In the commit, Cilium's plugin starts the pods. This one then stands behind it, only to wait.
func behindCilium(call *skel.CmdArgs) (result json.RawMessage, isBehind bool) {
	var given struct {
		OnlyWaits  bool
		PrevResult json.RawMessage
	}
	isBehind = json.Unmarshal(call.StdinData, &given) == nil && given.OnlyWaits
	return given.PrevResult, isBehind
}

// afterWait lets the pod start all the same if its wait can't be noted.
func afterWait(err error) error {
	if errors.Is(err, errReloadWaits) {
		return tryAgain(err)
	}
	warn(err)
	return nil
}

func tryAgain(err error) error {
	if err == nil {
		return nil
	}
	return types.NewError(types.ErrTryAgainLater, "cni-migrate: "+err.Error(), "")
}

// As Cilium's own plugin does. After a boot, pods that failed at once would take the CPU that the agent needs to start.
func waitForAgent(sandbox string) (err error) {
	for limit := time.Now().Add(30 * time.Second); store.Network() == orders.Cilium; time.Sleep(250 * time.Millisecond) {
		if _, err = cilium.HasEndpoint(sandbox); err == nil || time.Now().After(limit) {
			return err
		}
	}
	return nil
}

func (node *Node) addPod(call *skel.CmdArgs) error {
	if err := waitForAgent(call.ContainerID); err != nil {
		return tryAgain(err)
	}
	// The rollback waits for pods that are starting.
	return store.Starting.During(func() error {
		err := kernel.InOrder(
			func() error { return os.MkdirAll(store.Started, 0o700) },
			func() error { return os.WriteFile(filepath.Join(store.Started, call.ContainerID), nil, 0o600) },
		)
		if err == nil && store.Exists(store.Committed) {
			err = node.prepareFlannel()
		}
		if err != nil {
			return tryAgain(err)
		}
		result, err := invoke.DelegateAdd(context.Background(), delegate, call.StdinData, nil)
		if err != nil {
			return err
		}
		if store.Exists(store.Conflist) {
			pod, err := podOf(call, result)
			if err == nil {
				err = node.join(pod)
			}
			if err != nil {
				return tryAgain(err)
			}
			if err := afterWait(waitUntilKnown(pod, filepath.Dir(store.Conflist))); err != nil {
				return err
			}
		}
		return result.Print()
	})
}

// podOf takes the result of the plugins before ours, in any form that gives its JSON.
func podOf(call *skel.CmdArgs, result any) (pods.Pod, error) {
	var named struct {
		types.CommonArgs
		K8S_POD_NAMESPACE, K8S_POD_NAME, K8S_POD_UID types.UnmarshallableString
	}
	var read pods.Result
	text, err := json.Marshal(result)
	if err := errors.Join(err, json.Unmarshal(text, &read), types.LoadArgs(call.Args, &named)); err != nil {
		return pods.Pod{}, err
	}
	if len(read.Addresses()) == 0 {
		return pods.Pod{}, errors.New("the pod was given no address")
	}
	return pods.Pod{
		ID: call.ContainerID, Netns: call.Netns, Addresses: read.Addresses(),
		Namespace: string(named.K8S_POD_NAMESPACE), Name: string(named.K8S_POD_NAME), UID: string(named.K8S_POD_UID),
	}, nil
}

// While flannel carries the pods, they start without the agent too. They are adopted before the switch.
func (node *Node) join(pod pods.Pod) error {
	mtus, unadopted := cilium.ReadMTUs()
	if unadopted == nil {
		unadopted = pod.Adopt(node.settings, mtus, true)
	}
	// Under the lock, so that no switch comes between looking and acting.
	return store.Switching.During(func() error {
		// The keeper reports what fails.
		_ = node.converge()
		if store.Network() != orders.Cilium {
			return pods.KeepLinksUp()
		}
		if unadopted != nil {
			return unadopted
		}
		link, err := netlink.LinkByName(pod.Lxc())
		if err != nil {
			return err
		}
		return pods.Bypass.Remove(link)
	})
}
