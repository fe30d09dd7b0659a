import { z } from 'zod'
import { visible } from '../base/visible.ts'
import { namespacedName } from '../cluster/pods/namespaced-name.ts'
import type { PolicyComparison, PolicyDifference } from '../cluster/policies/compare.ts'
import type { Edit } from '../cluster/policies/edits.ts'
import { policyManifest } from '../cluster/policies/manifests.ts'
import type { Survey } from '../cluster/policies/survey.ts'
import type { Finding } from '../engine/model.ts'
import { printedFindingSchema } from '../engine/records.ts'
import { unifiedDiff } from './file-diff.ts'
import { findingsText } from './findings-text.ts'
import { coloursOf, section, type TextOptions, wrap } from './table.ts'

/** What `migrate policies --json` prints. See schema/policies.json. */
export const policiesSchema = z.object({
  kind: z.literal('policies'),
  format: z.literal(1),
  cluster: z.string(),
  policies: z.number().describe('How many NetworkPolicies the cluster has.'),
  differences: z
    .array(
      z.object({
        policy: z.string().describe('namespace/name'),
        effect: z.enum(['opens', 'closes']).describe('opens: refused by kube-router, allowed under Cilium.'),
        why: z.string(),
        fix: z.string(),
        connections: z.array(z.string()),
      }),
    )
    .describe('What differs under the Cilium that runs, or that a move would install.'),
  unchanged: z.number().describe('Connections that a policy restricts, and that kube-router and Cilium treat alike.'),
  incomplete: z.array(z.string()).describe('Namespaces that were not compared completely.'),
  corrections: z
    .array(z.object({ policy: z.string(), apply: z.enum(['before']), name: z.string(), manifest: z.string() }))
    .describe('Your policies with the edits that end their differences. No run applies them.'),
  findings: z
    .array(printedFindingSchema)
    .describe('What differs at NodePorts, host ports and load balancers, and what an earlier release has left.'),
})

interface Compared extends Survey {
  cluster: string
  policies: number
}

/** The schema leaves out the keys that it does not name. */
export function policiesJson(compared: Compared): z.infer<typeof policiesSchema> {
  const corrections = compared.edits.flatMap(({ policy, edited }) =>
    edited.map((one) => ({
      policy: namespacedName(policy),
      apply: 'before',
      name: one.name,
      manifest: policyManifest(one),
    })),
  )
  return policiesSchema.parse({ ...compared, kind: 'policies', format: 1, corrections })
}

/** One line under a plan. */
export function policiesLine({ differences, unchanged }: PolicyComparison): string {
  const count = (wanted: PolicyDifference['effect']) =>
    new Set(differences.flatMap(({ effect, connections }) => (effect === wanted ? connections : []))).size
  if (differences.length === 0) return 'Under Cilium, policies allow the same direct connections as today.'
  return `Under Cilium, policies newly block ${count('closes')} direct connections and newly allow ${count('opens')}; ${unchanged} are unchanged. Details: migrate policies`
}

/** More connections of one policy are counted. */
const mostConnections = 3

/** What opens comes first: it is the most dangerous, and nobody notices it. */
export function policiesText(compared: Compared, { colour, width }: TextOptions): string[] {
  const { bold, red, yellow, green } = coloursOf(colour)
  const { running, edits } = compared
  const of = (effect: PolicyDifference['effect']) => compared.differences.filter((one) => one.effect === effect)
  const listed = (one: Compared['differences'][number]) => differenceText(one, width)
  const [opens, closes] = [of('opens'), of('closes')]
  const incomplete = compared.incomplete.map(visible).join(', ')
  const which = running
    ? `Cilium ${running} as it runs, against kube-router`
    : 'kube-router today, and Cilium after the move'
  const today = running ? 'by kube-router' : 'today'
  return [
    `${visible(compared.cluster)}: ${which}. NetworkPolicies: ${compared.policies}`,
    ...section(bold(red(`Opens: refused ${today}, allowed under Cilium (${opens.length})`)), opens.flatMap(listed)),
    ...section(
      bold(yellow(`Closes: allowed ${today}, times out under Cilium (${closes.length})`)),
      closes.flatMap(listed),
    ),
    ...section(bold(`Edits that change nothing under kube-router (${edits.length})`), edits.flatMap(editText)),
    '',
    green(`Unchanged: ${compared.unchanged} connections`),
    ...(incomplete === ''
      ? []
      : wrap(`Not compared completely, because there are too many pods, policies or exceptions: ${incomplete}`, width)),
    ...correctionFindingsText(compared.findings, { colour, width }),
  ]
}

export const correctionFindingsText = (findings: readonly Finding[], options: TextOptions): string[] =>
  findings.length === 0 ? [] : ['', ...findingsText(findings, { ...options, verbose: false, afterRun: true })]

const editText = ({ policy, edited }: Edit): string[] =>
  edited.flatMap((one) => {
    const before = one.name === policy.name ? policyManifest(policy) : null
    const after = policyManifest(one)
    return before === after
      ? []
      : unifiedDiff({ subject: namespacedName(one), before, after }).lines.map((line) => `  ${line}`)
  })

function differenceText({ policy, why, fix, connections }: Compared['differences'][number], width: number): string[] {
  const rest = connections.length - mostConnections
  const indented = (text: string) => wrap(visible(text), width - 6).map((line) => `      ${line}`)
  return [
    `  ${visible(policy)}`,
    ...indented(why),
    ...connections.slice(0, mostConnections).map((one) => `        ${visible(one)}`),
    ...(rest > 0 ? [`        and ${rest} more (--json lists all)`] : []),
    ...indented(`To do: ${fix}`),
  ]
}
