/** Whether the cluster's CRDs of the Gateway API are those that this release's operator works with. No manifest shows that. Pure. */

import { minorOf } from '../../cluster/cilium/release-table.ts'
import { seriesOf } from '../../cluster/cilium/releases.ts'
import { answerTo, type ObjectRef } from '../../cluster/values/chart-objects.ts'
import { isOn } from '../../cluster/values/paths.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, readAgain } from '../../model/steps/finding.ts'
import { whereIs } from './as-run.ts'
import type { ValueSet } from './value-sets.ts'

const crdOf = (plural: string): ObjectRef => ({
  kind: 'CustomResourceDefinition',
  namespace: null,
  name: `${plural}.gateway.networking.k8s.io`,
})

const withGateways = (sets: readonly ValueSet[]): ValueSet | undefined =>
  sets.findLast(({ values }) => isOn(values, 'gatewayAPI.enabled'))

export function gatewayCrdsOf(sets: readonly ValueSet[]): ObjectRef[] {
  const set = withGateways(sets)
  const { required, optional } = (set && seriesOf(set.version)?.gatewayApi) ?? {}
  return Object.keys({ ...required, ...optional }).map(crdOf)
}

export const gatewayCheck = about('gateway-crds', "the Gateway API's CRDs fit this release of Cilium")

export function gatewayCrdsFit(context: PlanningContext, sets: readonly ValueSet[], { needed }: Facts): Finding | null {
  const set = withGateways(sets)
  if (set === undefined) return null
  const [place, cilium] = [whereIs(context, 'gatewayAPI.enabled'), `Cilium ${minorOf(set.version)}`]
  const wanted = seriesOf(set.version)?.gatewayApi
  if (wanted === undefined)
    return gatewayCheck.unsure(
      `migrate does not know which Gateway API ${cilium} needs`,
      `compare your CRDs with "Gateway API Support" in the documentation of ${cilium}`,
    )
  const crds = Object.entries({ ...wanted.required, ...wanted.optional }).map(([plural, version]) => {
    const answer = answerTo(needed, { object: crdOf(plural), entries: [] })
    const found = answer?.found
    const listed = found?.versions?.find(({ name }) => name === version)
    return { name: crdOf(plural).name, version, answer, found, listed, isRequired: plural in wanted.required }
  })
  if (crds.some(({ found }) => found === undefined)) {
    const detail = `${place}: the CRDs were not read. ${cilium} needs the Gateway API ${wanted.release}`
    // Plans that an earlier release saved must stay usable.
    return crds.some(({ answer }) => answer === undefined)
      ? gatewayCheck.unsure(detail, readAgain)
      : gatewayCheck.unknown(detail, 'plan again')
  }
  const install = `install the CRDs of the Gateway API ${wanted.release} before the run`
  if (crds.every(({ found }) => found === null))
    return gatewayCheck.warns(
      `${place}: gatewayAPI.enabled does nothing without the CRDs of the Gateway API`,
      `${install}: Cilium's operator looks for them when it starts`,
    )

  const owner = crds.find(({ found }) => found?.release)?.found?.release
  const orElse = `Or remove gatewayAPI.enabled${owner ? `. The Helm release ${owner} has installed the present CRDs, and may write them again` : ''}`
  const named = (some: typeof crds) => some.map(({ name, version }) => `${version} of ${name}`).join(', ')
  const lacking = crds.filter(({ isRequired, listed }) => isRequired && !listed)
  // The operator only looks whether a CRD lists the version, and then fails to watch it (cilium#44920).
  const unserved = crds.filter(({ listed }) => listed?.served === false)
  if (lacking.length > 0)
    return gatewayCheck.blocks(
      `${place}: ${cilium} would start no gateway, because the cluster lacks ${named(lacking)}`,
      `${install}. ${orElse}`,
    )
  if (unserved.length === 0) return gatewayCheck.fine(`as ${cilium} needs them`)
  return gatewayCheck.blocks(
    `${place}: the operator of ${cilium} would crash, because the cluster lists ${named(unserved)}, but does not serve it`,
    `${install}, or take that CRD from a channel that serves this version, such as the experimental one. ${orElse}`,
  )
}
