/** Cilium's pools and policies as objects of the API. */

import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import type { LabelSelector } from '../../access/kube/policy-spec.ts'
import { addressOf } from '../../base/address-range.ts'
import { yamlText } from '../../base/yaml-text.ts'
import { hasOnlyAlphaPools } from '../../cluster/cilium/release-table.ts'
import type { FileDiff } from '../../engine/model.ts'
import type { Layout } from './layout.ts'
import { kinds, writtenAnnotation } from './names.ts'

/** Empty for a selector of everything. `allOf` has left only expressions. */
function selectorAs(field: string, { matchExpressions }: LabelSelector): object {
  const expressions = matchExpressions.map(({ values, ...rest }) => (values.length > 0 ? { ...rest, values } : rest))
  return expressions.length === 0 ? {} : { [field]: { matchExpressions: expressions } }
}

const metadataOf = (name: string, { from }: Layout) => ({ name, annotations: { [writtenAnnotation]: from } })

export const poolObjects = (layout: Layout, ciliumVersion: string): KubeObject[] =>
  layout.pools.map(({ name, ranges, selector }) => ({
    ...(hasOnlyAlphaPools(ciliumVersion) ? kinds.alphaPool : kinds.pool),
    metadata: metadataOf(name, layout),
    spec: {
      blocks: ranges.map(({ first, last }) => ({ start: addressOf(first), stop: addressOf(last) })),
      ...selectorAs('serviceSelector', selector),
    },
  }))

/** Cilium reads the names of interfaces as regular expressions. */
const exactly = (name: string): string => `^${name.replace(/[^\w-]/g, '\\$&')}$`

export const policyObjects = (layout: Layout): KubeObject[] =>
  layout.policies.map(({ name, nodes, services, interfaces }) => ({
    ...kinds.policy,
    metadata: metadataOf(name, layout),
    spec: {
      loadBalancerIPs: true,
      ...selectorAs('nodeSelector', nodes),
      ...selectorAs('serviceSelector', services),
      ...(interfaces.length > 0 ? { interfaces: interfaces.map(exactly) } : {}),
    },
  }))

export const asCreated = (objects: readonly KubeObject[]): FileDiff[] =>
  objects.map((object) => ({
    subject: `${object.kind} ${object.metadata.name}`,
    before: null,
    after: yamlText(object),
  }))

export const areThere = (objects: readonly KubeObject[], there: readonly { name: string }[]): boolean =>
  objects.every(({ metadata }) => there.some(({ name }) => name === metadata.name))

/** The list of facts with these objects in it. */
export const withCreated = <One extends { name: string }>(there: readonly One[], objects: readonly KubeObject[]) => [
  ...there,
  ...objects
    .filter((object) => !areThere([object], there))
    .map(({ metadata }) => ({ name: metadata.name, ours: true })),
]

/** One that exists is of an earlier attempt. */
export async function createAll(kube: KubeApi, objects: readonly KubeObject[]): Promise<void> {
  for (const object of objects) await tolerating(409, () => kube.create(object))
}

export async function deleteAll(kube: KubeApi, objects: readonly KubeObject[]): Promise<void> {
  for (const { apiVersion, kind, metadata } of objects) await kube.delete({ apiVersion, kind }, metadata.name)
}
