/** What Cilium's agent says of its own parts. Its pod stays ready while one of them fails again and again. */
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Family } from '../../model/facts/family.ts'
import { about, firstFew, orFine } from '../../model/steps/finding.ts'

const check = about('agent-degraded', "Cilium's agents report no degraded module")

/** null: no agent runs there, or it did not answer. Cilium 1.16 has no `cilium-dbg shell`. */
export const agentSchema = z.object({ degraded: z.array(z.object({ part: z.string(), why: z.string() })) }).nullable()
type AgentFacts = z.infer<typeof agentSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    agent?: AgentFacts
  }
}

/** The table `health`: Cilium's pkg/hive/health/types/types.go */
export const agentFamily: Family<AgentFacts> = {
  script: shellFile(import.meta.url, './read-agent.sh'),
  parse(sections) {
    const [header, ...rows] = (sections.optional('agent.degraded') ?? '')
      .split('\n', 21)
      .map((line) => line.split('\t'))
    if (header?.[0] !== 'Level') return null
    const degraded = rows.flatMap(([level, part = '', ...rest]) =>
      level === 'Degraded' ? { part, why: rest.filter((cell) => cell !== '').join(': ') } : [],
    )
    return { degraded }
  },
}

/** It only warns: whether traffic suffers, the probes tell. */
export function agentsWhole({ nodes }: Facts): Finding[] {
  const silent = Object.values(nodes).flatMap(({ name, agent }) => (agent ? [] : name))
  const look = 'cilium-dbg shell -- db/show health'
  const found = Object.values(nodes).flatMap(({ name, agent }) => {
    const parts = (agent?.degraded ?? []).map(({ part, why }) => `${part} (${why})`)
    if (parts.length === 0) return []
    return check
      .on(name)
      .warns(
        `Cilium's agent on ${name} reports these modules as degraded: ${firstFew(parts)}`,
        `for details, run in that agent's pod: ${look}`,
      )
  })
  if (silent.length > 0)
    found.push(
      check.notes(`Cilium's agent on ${firstFew(silent)} did not report whether any of its modules is degraded`),
    )
  return orFine(found, check, 'none')
}
