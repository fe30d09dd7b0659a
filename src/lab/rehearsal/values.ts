/** A person's values name things that only their cluster has. Pure. */

import type { Json } from '../../engine/json.ts'
import { isValues, type Values } from '../../inventory/values-file/wanted.ts'
import { labDevice } from './addresses.ts'

/** Each gives the copy's value for a key, or undefined if the person's fits. */
type Rule = readonly [path: RegExp, forCopy: (value: Json) => Json | undefined]

const isLocal = (host: Json | undefined): boolean => !host || /^(localhost|127\.[\d.]+|::1|auto)$/.test(String(host))
const instead = (theirs: Json, ours: Json) => (value: Json) => (value === theirs ? ours : undefined)

const rulesFor = (values: Values, server: string): Rule[] => [
  [/^k8sServiceHost$/, (host) => (isLocal(host) ? undefined : server)],
  [/^k8sServicePort$/, (port) => (isLocal(values.k8sServiceHost) || String(port) === '6443' ? undefined : 6443)],
  [/^devices$|\.directRoutingDevice$/, (names) => (/^(|null|eth[0+])$/.test(String(names)) ? undefined : labDevice)],
  // The copy has no registry, no Prometheus operator and no cert-manager.
  [/\.pullPolicy$/, instead('Always', 'IfNotPresent')],
  [/\.serviceMonitor\.enabled$/, instead(true, false)],
  [/\.tls\.auto\.method$/, instead('certmanager', 'helm')],
]

/**
 * @param server address of the copy's first server
 * @returns the values for the copy, and the paths at which they differ
 */
export function valuesForCopy(theirs: Values, server: string): { values: Values; changed: string[] } {
  const rules = rulesFor(theirs, server)
  const changed: string[] = []
  const fitted = (tree: Values, above: string): Values =>
    Object.fromEntries(
      Object.entries(tree).map(([key, value]) => {
        const path = `${above}${key}`
        if (isValues(value)) return [key, fitted(value, `${path}.`)]
        const ours = rules.find(([pattern]) => pattern.test(path))?.[1](value)
        if (ours !== undefined) changed.push(path)
        return [key, ours ?? value]
      }),
    )
  return { values: fitted(theirs, ''), changed }
}
