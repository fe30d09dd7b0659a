import type { KubeFacts, KubePod } from './facts.ts'

export type Service = KubeFacts['services'][number]

/** The pods that a Service selects. None without a selector: somebody else names its addresses then. */
export function podsBehind<Pod extends Pick<KubePod, 'namespace' | 'labels'>>(
  pods: readonly Pod[],
  { namespace, selector }: { namespace: string; selector: Readonly<Record<string, string>> },
): Pod[] {
  const wanted = Object.entries(selector)
  if (wanted.length === 0) return []
  return pods.filter((pod) => pod.namespace === namespace && wanted.every(([key, value]) => pod.labels[key] === value))
}

/** The same by its `namespace/name`. None if there is no such Service. */
export const podsOfService = ({ services, pods }: KubeFacts, wanted: string): KubePod[] =>
  services.filter(({ namespace, name }) => `${namespace}/${name}` === wanted).flatMap((one) => podsBehind(pods, one))

/** The pod's port to which a Service's port leads. undefined: the pod lacks that name, so it is not behind that port. */
export const targetPortOf = (pod: KubePod, { port, protocol, targetPort = port }: Service['ports'][number]) =>
  typeof targetPort === 'number'
    ? targetPort
    : pod.containerPorts?.find((one) => one.name === targetPort && one.protocol === protocol)?.port
