/** What the wanted values would take from a Cilium that runs. Pure. */

import semver from 'semver'
import { parseYaml, yamlText } from '../../base/yaml-text.ts'
import { chartVersionOf, standingOf } from '../../cluster/cilium/standing.ts'
import { valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import { changesRead } from '../../cluster/values/ignored-keys.ts'
import { ordinaryValues } from '../../cluster/values/ordinary.ts'
import { differences, isOn, isSameValue, isUnder, type Values } from '../../cluster/values/paths.ts'
import { released } from '../../cluster/values/routing-values.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { ciliumValues } from '../../cluster/values/values.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import type { Finding } from '../../engine/model.ts'
import { inYaml } from '../../inventory/problems.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'

/** Features that are off by default, and what the cluster loses without each. */
const features: Readonly<Record<string, string>> = {
  encryption: 'packets of pods would travel between nodes unencrypted',
  bgpControlPlane: 'the BGP sessions would end, and your routers would lose their routes to the cluster',
  l2announcements: 'nothing would announce the LoadBalancer addresses',
  gatewayAPI: 'your Gateways would stop serving',
  ingressController: "Cilium's Ingresses would stop serving",
  egressGateway: "pods would leave the cluster with their node's address",
  hostFirewall: 'no policy would protect the nodes',
  'clustermesh.config': 'the other clusters of the mesh would be cut off',
}

/** The features that `from` has on, and `to` has not. */
export const featuresLost = (from: Values, to: Values): { feature: string; effect: string }[] =>
  Object.entries(features)
    .filter(([feature]) => isOn(from, `${feature}.enabled`) && !isOn(to, `${feature}.enabled`))
    .map(([feature, effect]) => ({ feature, effect }))

/** A values file replaces all values. So one that it leaves out goes, although nobody has said so. */
export function ownersValuesKept(context: PlanningContext): Finding[] {
  const { inventory, facts } = context
  const file = inventory.cilium.wanted?.file
  if (file === undefined) return []
  const here = about('values-dropped', 'the installed values stay, unless your file changes them')
  const end = valuesAtEnd(context)
  // What an unfinished stage has added is none of the owner's.
  const start: Values = parseYaml(released(yamlText(valuesAtStart(context)), end))
  const written = writtenValues(inventory.cilium)
  const lost = featuresLost(start, end).filter(({ feature }) => valueAt(written, `${feature}.enabled`) === undefined)
  const named = lost.map(({ feature }) => feature)
  const plain = { ...inventory, cilium: { ...inventory.cilium, values: {} } }
  const ours = [ciliumValues(plain, facts, 'enforcing'), ordinaryValues({ inventory: plain, facts })]
  const others = changesRead(context, start, end)
    .filter((path) => [end, written].every((values) => valueAt(values, path) === undefined) && !isUnder(path, named))
    .filter(
      (path) =>
        ![...ours.map((one) => valueAt(one, path)), inForce(end, path)].some((one) =>
          isSameValue(one, valueAt(start, path)),
        ),
    )
  const shown = others.map((path) => `${path}: ${inYaml(valueAt(start, path)).replace(/^(.{30}).+/s, '$1…')}`)
  const toKeep = 'from the values.yaml that migrate export writes'
  const found = lost.map(({ feature, effect }) =>
    here.blocks(
      `Cilium runs with ${feature}.enabled, and ${file} lacks it: ${effect}`,
      `copy ${feature} into that file, ${toKeep}. To switch the feature off, write ${feature}.enabled: false`,
    ),
  )
  if (others.length === 0) return found
  const detail = `${file} lacks these installed values, so the chart's defaults replace them: ${firstFew(shown)}`
  return [...found, here.harms(namesOf('value-dropped', others), detail, `copy the values that you need, ${toKeep}`)]
}

/** The chart stays as it is, but values can name another image. */
export function versionKept(context: PlanningContext): Finding[] {
  const { facts } = context
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
  const running = standingOf(facts).cilium?.version
  return ['image', 'operator.image'].flatMap((image) => {
    const [path] = differences(start, end).filter((one) => [`${image}.tag`, `${image}.override`].includes(one))
    const named = valueAt(end, `${image}.override`) || valueAt(end, `${image}.tag`) || chartVersionOf(facts)
    const tag = String(named).split('@')[0]?.split(':').at(-1) ?? ''
    if (path === undefined || semver.valid(tag) === running) return []
    return about('cilium-version-kept', "Cilium's version stays").blocks(
      `${path} would change Cilium from ${running ?? 'its version'} to ${tag}, and migrate does not upgrade Cilium`,
      `give ${path} its installed value. To upgrade: docs/after-the-move.md#upgrade-cilium`,
    )
  })
}
