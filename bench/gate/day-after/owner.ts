/** What the cluster's owner has, and types: a HelmRelease, the hand-over, and helm where the gate has no Flux. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse, stringify } from 'yaml'
import { z } from 'zod'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Operator } from '../../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { addressesOfServers, onNode, serverOf } from '../../../test/lab/support/lab-access.ts'
import { mustHelm } from '../clients.ts'

export const ownFile = 'cilium-release.yaml'
const exported = ({ home }: Operator) => join(home, 'exported')

/**
 * The values of a published guide: the API's address, its port, and one operator. Applied as they are, they cut the
 * nodes off from each other.
 */
export function helmRelease(lab: Lab, version: string): string {
  const api = { k8sServiceHost: addressesOfServers(lab)[0], k8sServicePort: 6443 }
  const chart = { chart: 'cilium', version, sourceRef: { kind: 'HelmRepository', name: 'cilium' } }
  // The lab has no image of Envoy.
  const values = { ...api, operator: { replicas: 1 }, envoy: { enabled: false } }
  return stringify({
    apiVersion: 'helm.toolkit.fluxcd.io/v2',
    kind: 'HelmRelease',
    metadata: { name: 'cilium', namespace: 'kube-system' },
    spec: { interval: '1h', chart: { spec: chart }, values },
  })
}

/** Runs `migrate export`, and then the commands that it prints. */
export async function takeFromK3s(lab: Lab, operator: Operator): Promise<void> {
  const said = await operator.must('export', exported(operator))
  console.log(said)
  const commands = said.match(/^ +kubectl .*$/gm)
  if (commands === null) throw new Error('export printed no command')
  await onNode(lab, serverOf(lab), ['set -e', ...commands].join('\n'))
}

export const exportedText = (operator: Operator, name: string): string =>
  readFileSync(join(exported(operator), name), 'utf8')

export const applyText = (lab: Lab, text: string): Promise<string> => kubectl(lab, `apply -f - <<'END'\n${text}\nEND`)

export interface PackedChart {
  path: string
  version: string
}

/** Upgrades the release to this chart, with no values but those of the file that `export` gave back. */
export type Tool = (lab: Lab, operator: Operator, chart: PackedChart) => Promise<void>

const releaseSchema = z.object({ spec: z.object({ values: z.looseObject({}) }) })

export const withHelm: Tool = async (lab, operator, chart) => {
  const { values } = releaseSchema.parse(parse(exportedText(operator, ownFile))).spec
  const args = ['upgrade', 'cilium', chart.path, '--reset-values', '--values=-', '--wait']
  await mustHelm(lab, operator, args, stringify(values, { version: '1.1' }))
}
