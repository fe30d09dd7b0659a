import type { z } from 'zod'
import { parseYaml } from '../../base/yaml-text.ts'
import { releaseChange, type values } from '../../changes/release/release-change.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { outsideConnectionsEnd } from './cuts.ts'
import { atOnce, type Stage } from './stage.ts'

/** The stage that makes one change to the installed release, and keeps its other values. */
export function singleStage(context: PlanningContext, wanted: z.output<typeof values>): Stage {
  const { before, after } = releaseChange(context, wanted)
  const stage = { before: parseYaml(before) ?? {}, values: parseYaml(after), presetText: after, isTested: true }
  return wanted === 'services'
    ? { ...stage, id: 'services', title: 'Cilium replaces kube-proxy', outage: outsideConnectionsEnd }
    : { ...stage, id: 'routing', title: 'Change the routing mode', ...atOnce }
}
