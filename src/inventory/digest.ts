import { parseDocument, visit } from 'yaml'
import { memoized } from '../base/yaml-text.ts'
import { digestOf, type Json, sha256 } from '../engine/json.ts'
import { formerDigests, type Written } from './earlier-releases/digests.ts'
import { Marks } from './marks.ts'

/**
 * The digests by which plans and runs know an inventory: first today's, then those of earlier releases.
 *
 * They are made from the text, with nothing of the loader: new defaults and stricter checks must not change them, or a run could not
 * be resumed after an update. Today's has marks for the Helm values that plans hide, so it confirms no guess at one.
 * They leave out how the operator reaches the nodes (keys, jump hosts, folders), so
 * that a colleague with other keys can run the plan.
 * @param text of an inventory that has been checked
 * @param chartSha256 of the file that `cilium.chart.path` names
 * @param wanted the values of the file that `cilium.valuesFile` names. They count, and its name and form do not
 * @param others in place of the text's nodes
 */
export function inventoryDigests(
  text: string,
  chartSha256: string | null,
  wanted?: Json,
  others?: Written['nodes'],
): [string, ...string[]] {
  const { plain, exact } = readingsOf(text)
  const { cluster, lifeboat, canary, cilium, probes } = exact
  const nodes = others ?? exact.nodes
  const chart = cilium.chart?.path === undefined ? cilium.chart : { sha256: chartSha256 }
  const digestWith = (shown: (values: Json) => Json) =>
    digestOf({
      cluster,
      lifeboat,
      canary,
      probes,
      nodes: nodes.map(({ name, role, address }) => ({ name, role, address })),
      cilium: {
        ...cilium,
        chart,
        values: cilium.values && blurred(shown(cilium.values)),
        valuesFile: wanted && blurred(shown(wanted)),
      },
    })
  const marks = new Marks([cilium.values ?? {}, Object(wanted)])
  return [
    digestWith((values) => marks.hide(values)),
    // Up to 0.29, it covered every value.
    digestWith((values) => values),
    ...formerDigests({ ...plain, nodes: others ?? plain.nodes }, chartSha256),
  ]
}

/** `exact` also has how a word is written: helm tells 0644 from 644, and yes from "yes". */
const readingsOf = memoized((text): { plain: Written; exact: Written } => {
  const document = parseDocument(text, { merge: true, stringKeys: true, uniqueKeys: false })
  const plain = document.toJS({ maxAliasCount: -1 })
  visit(document, {
    Scalar(place, scalar) {
      const { type, value, source = '' } = scalar
      const isAmbiguous = String(value) !== source || /^(y|yes|n|no|on|off)$/i.test(source)
      if (place !== 'key' && type === 'PLAIN' && isAmbiguous) scalar.value = `\0${source}`
    },
  })
  return { plain, exact: document.toJS({ maxAliasCount: -1 }) }
})

/** Each value as the beginning of its digest. That confirms a guess, so of secrets it may be stored only among the backups. */
export function blurred(value: Json): Json {
  if (typeof value !== 'object' || value === null) return sha256(JSON.stringify(value)).slice(0, 6)
  if (Array.isArray(value)) return value.map(blurred)
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, blurred(one)]))
}
