import { z } from 'zod'
import { visible } from '../base/visible.ts'
import { whyDifferent } from '../cluster/policies/checks.ts'
import type { PolicyComparison, PolicyDifference } from '../cluster/policies/compare.ts'
import type { Correction } from '../cluster/policies/correction.ts'
import type { Corrected } from '../cluster/policies/corrections.ts'
import type { Finding } from '../engine/model.ts'
import { printedFindingSchema } from '../engine/records.ts'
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
        effect: z.enum(['opens', 'closes']).describe('opens: refused today, allowed under Cilium.'),
        why: z.string(),
        fix: z.string(),
        connections: z.array(z.string()),
      }),
    )
    .describe('What differs after the move, with the corrections that the run applies.'),
  unchanged: z.number().describe('Connections that a policy restricts, and that kube-router and Cilium treat alike.'),
  incomplete: z.array(z.string()).describe('Namespaces that were not compared completely.'),
  corrections: z.array(
    z.object({ policy: z.string(), apply: z.enum(['before', 'after']), name: z.string(), manifest: z.string() }),
  ),
  findings: z
    .array(printedFindingSchema)
    .describe('Corrections in the cluster that no longer fit their policies, or whose policies are not protected.'),
})

interface Compared extends PolicyComparison {
  cluster: string
  policies: number
  corrections: readonly Correction[]
  /** The run applies them, and the comparison has them. */
  correctPolicies: boolean
  /** Of the corrections that the cluster has. */
  findings: readonly Finding[]
}

/** The schema leaves out the keys that it does not name. */
export function policiesJson(compared: Compared): z.infer<typeof policiesSchema> {
  const differences = compared.differences.map((one) => ({ ...one, ...whyDifferent(one.reason) }))
  return policiesSchema.parse({ ...compared, kind: 'policies', format: 1, differences })
}

/** One line under a plan. */
export function policiesLine({ comparison: { differences, unchanged }, corrections }: Corrected): string {
  const count = (wanted: PolicyDifference['effect']) =>
    new Set(differences.flatMap(({ effect, connections }) => (effect === wanted ? connections : []))).size
  const when = corrections.length > 0 ? "With the run's corrections" : 'Under Cilium'
  if (differences.length === 0) return `${when}, policies allow the same direct connections as today.`
  return `${when}, policies newly block ${count('closes')} direct connections and newly allow ${count('opens')}; ${unchanged} are unchanged. Details: migrate policies`
}

/** More connections of one policy are counted. */
const mostConnections = 3

/** What opens comes first: it is the most dangerous, and nobody notices it. */
export function policiesText(compared: Compared, { colour, width }: TextOptions): string[] {
  const { bold, red, yellow, green } = coloursOf(colour)
  const of = (effect: PolicyDifference['effect']) => compared.differences.filter((one) => one.effect === effect)
  const listed = (one: PolicyDifference) => differenceText(one, width)
  const by = compared.correctPolicies ? 'Corrected by the run' : 'Not corrected, because of correctPolicies: false'
  const [opens, closes] = [of('opens'), of('closes')]
  const corrected = [...Map.groupBy(compared.corrections, ({ policy }) => policy)]
  const incomplete = compared.incomplete.map(visible).join(', ')
  return [
    `${visible(compared.cluster)}: kube-router today, and Cilium after the move. NetworkPolicies: ${compared.policies}`,
    ...section(bold(red(`Opens: refused today, allowed under Cilium (${opens.length})`)), opens.flatMap(listed)),
    ...section(
      bold(yellow(`Closes: allowed today, times out under Cilium (${closes.length})`)),
      closes.flatMap(listed),
    ),
    ...section(
      bold(`${by} (${corrected.length})`),
      corrected.map(([policy, some]) => `  ${visible(`${policy}: ${some.map(correctionText).join(', ')}`)}`),
    ),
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

const correctionText = ({ name, apply, replaces }: Correction): string =>
  replaces === null ? `add ${apply === 'after' ? 'CiliumNetworkPolicy ' : ''}${name}` : 'edit it'

function differenceText({ policy, reason, connections }: PolicyDifference, width: number): string[] {
  const { why, fix } = whyDifferent(reason)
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
