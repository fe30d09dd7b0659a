/** docs/reference/rules.md */
import { rules } from '../../src/library/rule-steps.ts'
import { effects } from '../../src/model/rules/effects.ts'
import type { Rule } from '../../src/model/rules/rule.ts'
import { code, table } from './markdown.ts'

const grounds = { seen: 'Seen on a cluster', report: 'Reported', source: 'In the source', own: 'Needed by `migrate`' }

/** The names that no rule has. They come from a test during a run, or from a rollback's question. */
export const otherNames = {
  'CLIENT -> SERVER:PORT/PROTOCOL': '[a connection stops working](../findings.md#accept-a-harm)',
  'connections-reset': "the switch can't hand open connections over to this release of Cilium",
  'new-pod -> sandbox/cni': "[the check's new pod](probes.md#a-new-pod) gets no network",
  'pods-unknown:NAMESPACE':
    "policies on other nodes do not recognise that namespace's pods, because a ResourceQuota keeps their CiliumEndpoints out",
  'policy-not-enforced': 'the pods switch to Cilium although a forbidden packet passed in a dry run',
  'quorum-lost-in-rollback': '[a rollback](../rollback.md#questions) with `--yes` takes etcd below its quorum',
}

const accepting = (text: string): string => `you accept that ${text.replace(/^that /, 'this ')}`

function entry({ checks, accepts = {}, about, step, onlyAtStart, final, reason, remedy, restsOn }: Rule): string {
  const [{ id, title }, ...others] = checks
  const items = [
    `**Remedy:** ${remedy}`,
    ...Object.entries(accepts).map(([name, text]) => `With ${code(name)}, ${accepting(text)}.`),
    ...others.map((one) => `Its finding ${code(one.id)} checks that ${one.title}.`),
    [
      `It is about ${about.map(code).join(', ')}.`,
      step && `Pre-flight shows it in the step ${code(step)}.`,
      onlyAtStart && 'It is checked only before the first change.',
      final && 'A rollback cannot get past it.',
    ]
      .filter(Boolean)
      .join(' '),
    ...Object.entries(restsOn).map(([kind, text]) => `${grounds[kind as keyof typeof grounds]}: ${text}.`),
  ]
  return `### ${id}\n\nChecks that ${title}. ${reason}\n\n${items.map((item) => `- ${item}\n`).join('')}`
}

export function rulesPage(): string {
  const sorted = rules.toSorted((a, b) => a.checks[0].id.localeCompare(b.checks[0].id, 'en'))
  const uses = sorted.flatMap(({ checks: [{ id }], accepts = {} }) =>
    Object.keys(accepts).map((name) => ({ name, id })),
  )
  const names = [...Map.groupBy(uses, ({ name }) => name)]
    .map(([name, own]): [string, string] => [name, own.map(({ id }) => `[${id}](#${id})`).join(', ')])
    .concat(Object.entries(otherNames).map(([name, text]) => [name, `none: ${accepting(text)}`]))
    .toSorted(([a], [b]) => a.localeCompare(b, 'en'))
    .map(([name, text]) => [code(name), text])
  return [
    '# Rules\n',
    '<!-- Written by npm run schema -->\n',
    'Each step of a run has *effects*, and each rule is about some of them. [Findings](../findings.md) says when the rules are checked, and how to accept a harm.\n',
    '## Names to accept\n',
    table(['name', 'rule'], names),
    '## All rules\n',
    ...sorted.map(entry),
    '## Effects\n',
    table(
      ['effect', 'of a step that'],
      Object.entries(effects).map(([name, text]) => [code(name), text]),
    ),
  ].join('\n')
}
