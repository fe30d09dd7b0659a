import { afterEach, expect, test } from 'vitest'
import { type Lab, up } from '../../src/lab/lab.ts'
import { diagnosisReportSchema } from '../../src/report/json-reports.ts'
import { takeDown } from './support/fresh-lab.ts'
import { mustMigrate } from './support/migrate.ts'
import { symptomOf } from './support/symptoms.ts'
import { quietCronJob, servicesServed } from './support/workload.ts'

const labs: string[] = []
afterEach(async () => {
  for (const name of labs.splice(0)) await takeDown(name)
})

/** What `diagnose` names, the most likely first: rule and confidence. */
async function named(lab: Lab): Promise<{ rule: string; confidence: string }[]> {
  const said = await mustMigrate(lab, 'diagnose', '--duration', '60s', '--interval', '500ms', '--json')
  const { diagnoses } = diagnosisReportSchema.parse(JSON.parse(said))
  return diagnoses.map(({ rule, confidence }) => ({ rule, confidence }))
}

test.each([
  ['healthy', null],
  ['reject-gap', 'reject-gap'],
  ['process-specific', 'process-specific'],
  ['tarpit', 'host-network-tarpit'],
  ['rule-conflict', 'rule-conflict'],
] as const)('%s: diagnose names the cause (%s), and no other as likely', async (scenario, cause) => {
  const name = `judge-${scenario.slice(0, 4)}`
  labs.push(name)
  await takeDown(name)
  const lab = await up({ name, scenario, servers: 1, agents: 1 })
  // kube-router may refuse this CronJob's new pods, which is a second cause: fresh-pods.
  if (scenario === 'healthy') await quietCronJob(lab)
  // A new cluster can refuse a Service for a while, and diagnose would rightly name that.
  await servicesServed(lab)
  await symptomOf(lab)
  // Each new pod opens a gap, and may be refused in it. Then fresh-pods is true too, but it must not come first.
  const isConsequence = (rule: string, place: number) => cause === 'reject-gap' && rule === 'fresh-pods' && place > 0
  const told = (await named(lab)).filter(({ rule }, place) => !isConsequence(rule, place))
  const mostLikely = told.filter(({ confidence }) => confidence === told[0].confidence).map(({ rule }) => rule)
  expect(mostLikely, JSON.stringify(told)).toEqual(cause === null ? [] : [cause])
})
