import type { Facts } from '../../model/facts/facts.ts'

/** The facts after a change to Cilium's objects in the API. */
export const withCilium = (facts: Facts, changed: Partial<Facts['kube']['cilium']>): Facts => ({
  ...facts,
  kube: { ...facts.kube, cilium: { ...facts.kube.cilium, ...changed } },
})
