import type { Lab } from '../../../src/lab/lab.ts'
import { onNode } from './lab-access.ts'

/** Prints a node's rules. Where K3s is told to use its own iptables, the host's may be too old to read them. */
export const allRules = `(! grep -rqs '^prefer-bundled-bin: true' /etc/rancher/k3s || PATH=/var/lib/rancher/k3s/data/current/bin/aux:$PATH; iptables-save; ip6tables-save)`

/** Everything of the handover and of Cilium that a node could have kept. kube-router's rules name pods, such as web-9lxcz. */
export const traces = (lab: Lab, node: string): Promise<string> =>
  onNode(
    lab,
    node,
    `{ ip -o link; ip rule; ip -6 rule; ip route show table all; ${allRules}; tc filter show dev eth0 egress; ls /run /etc/systemd/system /var/lib/rancher/k3s/data /var/lib/rancher/k3s/data/cni \
      /var/lib/rancher/k3s/agent/etc/cni/net.d; } | grep -v 'namespace: *namesakes' | grep -E 'lxc([0-9a-f]{12}|[_+])|cilium|CILIUM|(proto|lookup) 197|cni-migrate|handle 0xc2' || :`,
  )
