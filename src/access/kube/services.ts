import type { KubePod } from './facts.ts'

/** The pods that a Service selects. None without a selector: somebody else names its addresses then. */
export function podsBehind<Pod extends Pick<KubePod, 'namespace' | 'labels'>>(
  pods: readonly Pod[],
  { namespace, selector }: { namespace: string; selector: Readonly<Record<string, string>> },
): Pod[] {
  const wanted = Object.entries(selector)
  if (wanted.length === 0) return []
  return pods.filter((pod) => pod.namespace === namespace && wanted.every(([key, value]) => pod.labels[key] === value))
}
