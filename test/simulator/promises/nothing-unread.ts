import { isDeepStrictEqual } from 'node:util'
import { parse } from 'yaml'
import { memoized, sameValues } from '../../../src/base/yaml-text.ts'
import type { EnginePromise } from './promise.ts'

/** Every text under a key `values` or `back`, wherever it is: changes of Cilium's release have them. */
function valuesIn(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value).flatMap(([key, inner]) =>
    typeof inner === 'string' ? (key === 'values' || key === 'back' ? [inner] : []) : valuesIn(inner),
  )
}

const asYaml11 = memoized((text) => parse(text, { version: '1.1' }))

/** For `migrate`, and for helm, which reads YAML 1.1. */
const isSame = (planned: string, sent: string): boolean =>
  sameValues(planned, sent) && isDeepStrictEqual(asYaml11(planned), asYaml11(sent))

/** In a request: the values for a HelmChart object, as a text of JSON. */
const sentValues = /"valuesContent":("(?:[^"\\]|\\.)*")/g

/** P15, for what matters most: Cilium is privileged on every node. */
export const nothingUnread: EnginePromise = {
  id: 'P15',
  says: "Cilium's chart never gets values that the plan does not show",
  broken({ base, trace }) {
    const shown = valuesIn(base.run.plan.steps)
    return trace.flatMap((entry) => {
      if (entry.kind !== 'sent') return []
      const sent = entry.words.flatMap((word) =>
        [...word.matchAll(sentValues)].map(([, text = '']) => JSON.parse(text)),
      )
      const others = sent.filter(
        (values) => !shown.includes(values) && !shown.some((planned) => isSame(planned, values)),
      )
      return others.map((values) => `the plan does not show these values: ${values.slice(0, 200)}`)
    })
  },
}
