/**
 * A correction does not follow its policy, so an admission policy stops whoever changes or deletes that policy, and tells them
 * what to do. Pure.
 *
 * The policies are written into it by name. With the corrections as its parameters it would end by itself, but an API server
 * never sees a change of them again once such an admission policy was deleted, as in a rollback (kubernetes#130887). An owner
 * reference would cut traffic when a pipeline deletes a policy and creates it again, and does nothing for an edit.
 */
import semver from 'semver'
import type { KubeObject } from '../../access/kube/api.ts'
import type { NodePolicy } from '../../access/kube/correction.ts'
import type { KubeFacts } from '../../access/kube/facts.ts'
import {
  admissionBinding,
  admissionPolicy,
  type ProtectedPolicy,
  protectionName,
  protectsAnnotation,
} from '../../access/kube/protection.ts'
import { readableCommand } from '../../base/quote.ts'
import type { Finding } from '../../engine/model.ts'
import { about, type Check, firstFew, harmTo } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import type { Correction } from './correction.ts'
import { metadataBeside } from './manifests.ts'

/** On a policy: its owner has been told, and may change it. */
export const editableAnnotation = 'cni-migrate.io/editable'
export const editablePatch = (value: 'true' | null) => ({ annotations: { [editableAnnotation]: value } })

/** Since this release, Kubernetes has ValidatingAdmissionPolicies by default. */
const firstRelease = '1.30'

export const canProtect = ({ version }: KubeFacts): boolean =>
  semver.satisfies(semver.coerce(version) ?? '', `>=${firstRelease}`)

/** What corrections.ts and ranges.ts add to a policy's name. `added` appends a number if that name is taken. */
const podSuffix = /-((?:pods|all-ports|rule-\d+(?:-\d+)?)-(?:in|out)(?:-\d+)?)$/
const nodeSuffix = ({ spec }: NodePolicy): RegExp =>
  spec.egress.length > 0 && spec.egress.every(({ toEntities }) => toEntities.join() === 'remote-node')
    ? /-(other-nodes(?:-\d+)?)$/
    : /-(nodes(?:-\d+)?)$/

/** The owner's policies that have corrections beside them. Only its name says whose a correction is. */
export function correctedPolicies({ policies, cilium }: KubeFacts): ProtectedPolicy[] {
  const corrections = [
    ...policies.filter((one) => one.isCorrection).map((one) => ({ ...one, kind: 'networkpolicy', ending: podSuffix })),
    ...(cilium.corrections ?? []).map((one) => ({ ...one, kind: 'ciliumnetworkpolicy', ending: nodeSuffix(one) })),
  ].map(({ namespace, name, kind, ending }) => ({ namespace, name, kind, suffix: ending.exec(name)?.[1] }))
  // A long name is cut off to make room for the suffix.
  const stemOf = (namespace: string, name: string) => `${namespace}/${name.slice(0, 100)}`
  const byStem = Map.groupBy(corrections, ({ namespace, name, suffix = '' }) =>
    stemOf(namespace, name.slice(0, -suffix.length - 1)),
  )
  return policies
    .flatMap((policy) => {
      const own = (byStem.get(stemOf(policy.namespace, policy.name)) ?? [])
        .filter(({ name, suffix }) => suffix !== undefined && metadataBeside(policy, suffix).name === name)
        .map(({ kind, name }) => `${kind}/${name}`)
      if (policy.isCorrection || own.length === 0) return []
      return { namespace: policy.namespace, name: policy.name, corrections: own.sort() }
    })
    .sort((a, b) => (namespacedName(a) < namespacedName(b) ? -1 : 1))
}

function refusalOf({ namespace, name, corrections }: ProtectedPolicy): string {
  const kubectl = (...words: string[]) => readableCommand(['kubectl', '-n', namespace, ...words])
  return [
    `${namespace}/${name} has corrections from the move to Cilium, which would go on allowing the pods and nodes that it allows today.`,
    'If its pods still need some of those, such as DNS or the API, edit the corrections to match, and run only the command after &&.',
    'Otherwise run both, and then try again:',
    kubectl('delete', '--ignore-not-found', ...corrections),
    '&&',
    kubectl('annotate', '--overwrite', `networkpolicy/${name}`, `${editableAnnotation}=true`),
  ].join(' ')
}

const isEditable = (object: string): string =>
  `${object} != null && has(${object}.metadata.annotations) && '${editableAnnotation}' in ${object}.metadata.annotations`

export function protectionObjects(all: readonly ProtectedPolicy[]): [policy: KubeObject, binding: KubeObject] {
  const metadata = { name: protectionName, labels: { 'app.kubernetes.io/managed-by': 'cni-migrate' } }
  const spec = {
    // A fault of this policy must not stop changes of all other NetworkPolicies.
    failurePolicy: 'Ignore',
    matchConstraints: {
      resourceRules: [
        {
          apiGroups: ['networking.k8s.io'],
          apiVersions: ['v1'],
          resources: ['networkpolicies'],
          operations: ['UPDATE', 'DELETE'],
        },
      ],
    },
    matchConditions: [
      { name: 'changes', expression: 'object == null || object.spec != oldObject.spec' },
      { name: 'is-not-editable', expression: `!(${isEditable('oldObject')}) && !(${isEditable('object')})` },
    ],
    // A namespace that is being deleted takes the corrections with it. A match condition can't see the namespace.
    variables: [
      {
        name: 'policy',
        expression:
          "has(namespaceObject.metadata.deletionTimestamp) ? '' : request.namespace + '/' + oldObject.metadata.name",
      },
    ],
    validations: all.map((one) => ({
      expression: `variables.policy != ${JSON.stringify(namespacedName(one))}`,
      reason: 'Forbidden',
      message: refusalOf(one),
    })),
  }
  return [
    { ...admissionPolicy, metadata: { ...metadata, annotations: { [protectsAnnotation]: JSON.stringify(all) } }, spec },
    { ...admissionBinding, metadata, spec: { policyName: protectionName, validationActions: ['Deny'] } },
  ]
}

export const changedTogether: Check = about(
  'corrections-protected',
  'a policy that has corrections is not changed without them',
)

const staysOpen =
  'if you tighten or delete one of these policies, nothing tells you that its corrections go on allowing what it allows today'

/** For a move, with the corrections that it will make. */
export function correctionsCanBeProtected(kube: KubeFacts, corrections: readonly Correction[]): Finding[] {
  const policies = [...new Set(corrections.flatMap(({ policy, replaces }) => (replaces === null ? policy : [])))]
  const what = `K3s before ${firstRelease} has no admission policies. So ${staysOpen}`
  const fix = `upgrade K3s to ${firstRelease} or later before the move`
  return canProtect(kube) ? [] : harmTo(changedTogether, 'correction-unprotected', policies, what, fix)
}

/** For a cluster that has corrections. */
export function correctionsAreProtected(kube: KubeFacts): Finding[] {
  const known = new Set(kube.protectedPolicies?.map(namespacedName))
  const lacking = correctedPolicies(kube)
    .map(namespacedName)
    .filter((name) => !known.has(name))
  if (lacking.length === 0) return []
  const upgrade = canProtect(kube) ? '' : `upgrade K3s to ${firstRelease} or later. Then, `
  return [
    changedTogether.warns(
      `${staysOpen}: ${firstFew(lacking)}`,
      `${upgrade}once the move has finished, run: migrate run --runbook after-update`,
    ),
  ]
}
