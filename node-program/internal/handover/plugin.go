package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// delegate makes the interface and gives the address, so there is one IPAM. Then the pod is adopted like the others.
const delegate = "flannel"

// Plugin runs the CNI plugin for pods that start and end during the move. After an error, it ends the process.
func (node *Node) Plugin() {
	skel.PluginMainFuncs(skel.CNIFuncs{
		Add: func(call *skel.CmdArgs) error {
			if result, isBehind := behindCilium(call); isBehind {
				pod, err := podOf(call, result)
				if err == nil {
					err = node.waitUntilKnown(pod, filepath.Dir(ciliumsConflist))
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
			errs.Warn(store.Remove(filepath.Join(node.state.Held, call.ContainerID)))
			if _, isBehind := behindCilium(call); isBehind {
				return nil
			}
			// The pod's address must be freed all the same.
			errs.Warn(cilium.ForgetEndpoint(call.ContainerID))
			errs.Warn(store.Remove(filepath.Join(node.state.Started, call.ContainerID)))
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

// behindCilium tells whether this plugin stands behind Cilium's, only to wait. So it is in the commit, when that one starts the pods.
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
	errs.Warn(err)
	return nil
}

func tryAgain(err error) error {
	if err == nil {
		return nil
	}
	return types.NewError(types.ErrTryAgainLater, "cni-migrate: "+err.Error(), "")
}

// waitForAgent waits until the agent answers, while Cilium carries the pods. Cilium's own plugin does the same:
// after a boot, pods that failed at once would take the CPU that the agent needs to start.
func (node *Node) waitForAgent(sandbox string) error {
	for limit := time.Now().Add(30 * time.Second); ; time.Sleep(250 * time.Millisecond) {
		if network, err := node.state.Network(); network != requests.Cilium {
			return err
		}
		if _, err := cilium.HasEndpoint(sandbox); err == nil || time.Now().After(limit) {
			return err
		}
	}
}

func (node *Node) addPod(call *skel.CmdArgs) error {
	if err := node.waitForAgent(call.ContainerID); err != nil {
		return tryAgain(err)
	}
	// The rollback waits for pods that are starting.
	return node.state.Starting.During(func() error {
		err := errs.InOrder(
			func() error { return os.MkdirAll(node.state.Started, 0o700) },
			func() error { return os.WriteFile(filepath.Join(node.state.Started, call.ContainerID), nil, 0o600) },
			func() error {
				if isCommitted, err := store.Exists(node.state.Committed); !isCommitted {
					return err
				}
				return node.prepareFlannel()
			},
		)
		if err != nil {
			return tryAgain(err)
		}
		result, err := invoke.DelegateAdd(context.Background(), delegate, call.StdinData, nil)
		if err != nil {
			return err //nolint:wrapcheck // containerd must get the code of the delegate
		}
		isAdopting, err := store.Exists(node.state.Conflist)
		if err != nil {
			return tryAgain(err)
		}
		if isAdopting {
			pod, err := podOf(call, result)
			if err == nil {
				err = node.protectNew(pod)
			}
			if err == nil {
				err = node.join(pod)
				errs.Warn(node.keepCompiling(err))
			}
			if err != nil {
				return tryAgain(err)
			}
			if err := afterWait(node.waitUntilKnown(pod, filepath.Dir(node.state.Conflist))); err != nil {
				return err
			}
		}
		return errs.Wrap(result.Print(), "writing the result")
	})
}

// podOf returns the pod of a call. It takes the result of the plugins before ours, in any form that gives its JSON.
func podOf(call *skel.CmdArgs, result any) (pods.Pod, error) {
	var named struct {
		types.CommonArgs
		K8S_POD_NAMESPACE, K8S_POD_NAME, K8S_POD_UID types.UnmarshallableString //nolint:revive // libcni finds them by these names
	}
	var read pods.Result
	text, err := json.Marshal(result)
	if err := errors.Join(err, json.Unmarshal(text, &read), types.LoadArgs(call.Args, &named)); err != nil {
		return pods.Pod{}, fmt.Errorf("reading the pod's name and addresses: %w", err)
	}
	if len(read.Addresses()) == 0 {
		return pods.Pod{}, errors.New("the pod was given no address")
	}
	return pods.Pod{
		ID: call.ContainerID, Netns: call.Netns, Addresses: read.Addresses(),
		Namespace: string(named.K8S_POD_NAMESPACE), Name: string(named.K8S_POD_NAME), UID: string(named.K8S_POD_UID),
	}, nil
}

// join puts a new pod on the network that carries the others.
// While that is flannel, pods start without the agent too. They are adopted before the switch.
func (node *Node) join(pod pods.Pod) error {
	mtus, adoptErr := cilium.ReadMTUs()
	if adoptErr == nil {
		adoptErr = pod.Adopt(node.state, node.settings, mtus, true)
	}
	// Under the lock, so that no switch comes between looking and acting.
	return node.state.Switching.During(func() error {
		// The keeper reports what lasts.
		errs.Warn(node.converge())
		network, err := node.state.Network()
		if err != nil {
			return err
		}
		if network != requests.Cilium {
			errs.Warn(adoptErr)
			return pods.KeepLinksUp()
		}
		if adoptErr != nil {
			return adoptErr
		}
		link, err := kernel.Link(pod.Lxc())
		if err != nil {
			return err
		}
		if err := pods.Bypass.Remove(link); err != nil {
			return err
		}
		if isStrict, err := node.isStrict(network); !isStrict {
			return err
		}
		return errors.Join(pod.AsIfCiliumStarted(mtus), pods.LeaveBridge(link))
	})
}
