/** What the wanted values would take from a Cilium that runs. Pure. */

import semver from 'semver'
import { parseYaml, yamlText } from '../../base/yaml-text.ts'
import { chartVersionOf, standingOf } from '../../cluster/cilium/standing.ts'
import { hasMove, valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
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
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import type { Preset } from '../../model/steps/step.ts'
import { checkedValues } from './as-run.ts'
import { configEditsKept, droppedCheck, ofRouting } from './config-edits.ts'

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
function ownersValuesKept(context: PlanningContext): Finding[] {
  const { inventory, facts } = context
  const file = inventory.cilium.wanted?.file
  if (file === undefined) return []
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
    droppedCheck.blocks(
      `Cilium runs with ${feature}.enabled, and ${file} lacks it: ${effect}`,
      `copy ${feature} into that file, ${toKeep}. To switch the feature off, write ${feature}.enabled: false`,
    ),
  )
  if (others.length === 0) return found
  const detail = `${file} lacks these installed values, so the chart's defaults replace them: ${firstFew(shown)}`
  return [
    ...found,
    droppedCheck.harms(namesOf('value-dropped', others), detail, `copy the values that you need, ${toKeep}`),
  ]
}

const versionCheck = about('cilium-version-kept', "Cilium's version stays")

/** The chart stays as it is, but values can name another image. */
function versionKept(context: PlanningContext): Finding[] {
  const { facts } = context
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
  const running = standingOf(facts).cilium?.version
  return ['image', 'operator.image'].flatMap((image) => {
    const [path] = differences(start, end).filter((one) => [`${image}.tag`, `${image}.override`].includes(one))
    const named = valueAt(end, `${image}.override`) || valueAt(end, `${image}.tag`) || chartVersionOf(facts)
    const tag = String(named).split('@')[0]?.split(':').at(-1) ?? ''
    if (path === undefined || semver.valid(tag) === running) return []
    return versionCheck.blocks(
      `${path} would change Cilium from ${running ?? 'its version'} to ${tag}, and migrate does not upgrade Cilium`,
      `give ${path} its installed value. To upgrade: docs/after-the-move.md#upgrade-cilium`,
    )
  })
}

/** A preset replaces it if it lacks the pod range. */
function ownRangeKept({ before, values }: Preset): Finding[] {
  const key = 'ipv4NativeRoutingCIDR'
  if ([before[key], values[key]].includes(undefined) || before[key] === values[key]) return []
  return [
    droppedCheck.harms(
      namesOf('value-dropped', [key]),
      `${key} is ${before[key]}, and the run would replace it by the pod range ${values[key]}. That network would then see the nodes' addresses`,
      `first give ${key} a range that also contains ${values[key]}`,
    ),
  ]
}

export const installedValuesStay: Rule = {
  checks: [droppedCheck, versionCheck],
  accepts: {
    'value-dropped:KEY': 'this installed Helm value is lost, because your values file lacks it',
    'value-dropped:cilium-config/KEY': 'helm overwrites this key, which was set by hand in that ConfigMap',
  },
  about: ['writes-values'],
  step: 'config-unedited',
  reads: ['kube'],
  when: ({ allEffects }) => !allEffects.has('installs-cilium'),
  onlyAtStart: true,
  find(now, run) {
    const { preset, effects } = run
    const counts = (key: string) => !effects.has('repairs-routing') || !ofRouting.includes(key)
    if (preset) return [...configEditsKept(now, undefined, counts), ...ownRangeKept(preset)]
    if (!effects.has('applies-your-values') || hasMove(run)) return configEditsKept(now)
    const { rendering } = checkedValues(run, valuesAtEnd(run))
    return [...versionKept(run), ...ownersValuesKept(run), ...configEditsKept(now, rendering)]
  },
  reason:
    'A values file replaces all values, so one that it leaves out is lost, although nobody has said so. helm also overwrites what `cilium config set` or kubectl has changed in the ConfigMap `cilium-config`.',
  remedy:
    'Copy the values that you need from the file that `migrate export` writes. Put edits of the ConfigMap under `extraConfig`.',
  restsOn: { own: 'src/changes/release/values-set.ts' },
  examples: [
    { in: 'stages', fires: { 'installed.bpf.lbMapMax': 9000 }, remedy: { 'values.bpf.lbMapMax': 9000 } },
    { in: 'revert', fires: { 'kube.cilium.editedKeys': ['debug'] }, remedy: 'undo' },
  ],
}
