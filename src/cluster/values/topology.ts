/** kube-proxy follows a Service's topology hints by default, and Cilium does not. Pure. */
import type { Facts } from '../../model/facts/facts.ts'
import { type Values, withValue } from './paths.ts'

export const serviceTopology = 'loadBalancer.serviceTopology'

export const usesTopology = ({ kube }: Facts): boolean => kube.services.some(({ prefersClose }) => prefersClose)

/** Beside kube-proxy too, Cilium chooses the pod behind a ClusterIP that a pod calls: pkg/loadbalancer/writer/writer.go */
export const topologyValues = (facts: Facts): Values =>
  usesTopology(facts) ? withValue({}, serviceTopology, true) : {}
