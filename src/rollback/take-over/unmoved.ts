/** The facts without the move, so that it can be planned again. What no step's change depends on stays as it is now. Pure. */

import { unreachable } from '../../access/kube/read.ts'
import { ciliumFiles, pluginsOfOthers } from '../../changes/cleanup/cilium.ts'
import { purgeOf } from '../../changes/cleanup/purge.ts'
import { admittedLabel, hasLabels, labelsOf } from '../../cluster/cilium/labels.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { bundledCni, runsFlannel } from '../../cluster/k3s/facts.ts'
import { isOwnDropIn } from '../../cluster/k3s/flag-edits.ts'
import { hasImage } from '../../cluster/pods/images-present.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { isOfPod, type Origin, originOf } from './origin.ts'

/** Whether the move has changed the node, and not only kept its origin there. */
export const isTouched = (facts: Facts, node: NodeFacts): boolean =>
  Boolean(node.handover) || !runsFlannel(node) || hasLabels(labelsOf(facts, node.name), admittedLabel)

/** For a node on which an earlier release began the move. Sysctls and images then stay, because nothing tells what they were. */
export function likelyOrigin(facts: Facts, node: NodeFacts): Origin {
  const now = originOf(node, [])
  if (!isTouched(facts, node)) return now
  const { 'flannel-backend': backend, 'disable-network-policy': policies } = now.flags
  const isOurs = (flag?: { from: string }) => isOwnDropIn(flag?.from ?? '')
  const isPolicyOff = Object.values(facts.nodes)
    .map(({ k3s }) => k3s.flags['disable-network-policy'])
    .some((flag) => flag?.value === 'true' && !isOurs(flag))
  const kept = pluginsOfOthers(node.cni)
  return {
    ...now,
    sysctls: {},
    cniFiles: now.cniFiles.filter((path) => kept.includes(path) || !isOfCilium(path, node)),
    cni: runsFlannel(node) ? now.cni : bundledCni,
    flags: {
      ...now.flags,
      ...(backend?.value === 'none' && {
        'flannel-backend': { value: backendOf(facts), from: isOurs(backend) ? 'default' : backend.from },
      }),
      ...(policies?.value === 'true' &&
        isOurs(policies) && { 'disable-network-policy': { value: 'false', from: 'default' } }),
    },
    hadKubeRouter: runsFlannel(node) ? purgeOf(node, 'kube-router') !== null : !isPolicyOff,
  }
}

/** A rollback removes only a folder that is empty. */
const isOfCilium = (path: string, { cni }: NodeFacts): boolean =>
  ciliumFiles.some((own) => own === path) || path.endsWith('.cilium_bak') || cni.files[path]?.type === 'dir'

/** @param k3s with its former flags */
export function unmovedNode(node: NodeFacts, origin: Origin, k3s: NodeFacts['k3s']): NodeFacts {
  const files = Object.entries(node.cni.files).filter(([path]) => isOfPod(path) || origin.cniFiles.includes(path))
  return {
    ...node,
    handover: null,
    // An upgrade of K3s may have given flannel another folder since.
    k3s: { ...k3s, cni: runsFlannel(node) ? k3s.cni : origin.cni },
    cni: { files: Object.fromEntries(files) },
    images: node.images?.filter((image) => !hasImage(origin.lackedImages, image)) ?? null,
    ...(node.kernel && { kernel: { ...node.kernel, sysctls: origin.sysctls } }),
  }
}

export const unmovedKube = (kube: Facts['kube']): Facts['kube'] => ({
  ...kube,
  nodes: kube.nodes.map((node) => ({
    ...node,
    labels: Object.fromEntries(Object.entries(node.labels).filter(([key]) => !(key in admittedLabel))),
  })),
  policies: kube.policies.filter(({ isCorrection }) => !isCorrection),
  cilium: { ...unreachable('').cilium, policies: [] },
})
