import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { k3sFlags } from '../k3s/flags.ts'
import { backendOf } from './network.ts'

/** Flannel and the policy controller switched off or on: flags of the servers, set while K3s is stopped everywhere. */
export interface FlannelSwitch {
  /** Whether K3s runs flannel afterwards. */
  flannel: boolean
  /** Whether any server has a flag to change. */
  when(facts: Facts): boolean
  wanted(facts: Facts, server: string): Readonly<Record<string, string>>
  title: string
}

/** Both together: some releases do not start with only the first (k3s#9570). */
export const withoutFlannel = { 'flannel-backend': 'none', 'disable-network-policy': 'true' }

/** Whether a server's flags switch flannel off. Agents get that from the servers. */
export const switchesFlannelOff = ({ k3s }: NodeFacts): boolean => k3s.flags['flannel-backend']?.value === 'none'

export const flannelRuns = (facts: Facts): boolean =>
  nodesOfRole(facts, 'server').some((name) => k3sFlags.diff(facts, name, { flags: withoutFlannel }) !== null)

export const flannelOff: FlannelSwitch = {
  flannel: false,
  when: flannelRuns,
  wanted: () => withoutFlannel,
  title: 'Switch flannel and the policy controller off in K3s',
}

/**
 * Switches on only what is off, with the backend that flannel had. kube-proxy comes back too, because Services need it
 * once Cilium is gone.
 */
function on(facts: Facts, server: string): Readonly<Record<string, string>> {
  const isOff = (key: string, value: string) => facts.nodes[server]?.k3s.flags[key]?.value === value
  return {
    ...(isOff('flannel-backend', 'none') && { 'flannel-backend': backendOf(facts) }),
    ...(isOff('disable-network-policy', 'true') && { 'disable-network-policy': 'false' }),
    ...(isOff('disable-kube-proxy', 'true') && { 'disable-kube-proxy': 'false' }),
  }
}

export const flannelOn: FlannelSwitch = {
  flannel: true,
  when: (facts) => nodesOfRole(facts, 'server').some((name) => Object.keys(on(facts, name)).length > 0),
  wanted: on,
  title: 'Switch flannel, the policy controller and kube-proxy on again in K3s',
}
