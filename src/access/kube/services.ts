import type { KubePod } from './facts.ts'

/** The pods that a Service selects. None without a selector: somebody else names its addresses then. */
export function podsBehind(
  pods: readonly KubePod[],
  { namespace, selector }: { namespace: string; selector: Readonly<Record<string, string>> },
): KubePod[] {
  const wanted = Object.entries(selector)
  if (wanted.length === 0) return []
  return pods.filter((pod) => pod.namespace === namespace && wanted.every(([key, value]) => pod.labels[key] === value))
}
