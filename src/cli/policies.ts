import { join } from 'node:path'
import type { Command } from 'commander'
import { printedJson } from '../base/visible.ts'
import type { Correction } from '../cluster/policies/correction.ts'
import { afterMove, corrected } from '../cluster/policies/corrections.ts'
import { correctionFindings } from '../cluster/policies/outdated.ts'
import { nodeFamilies } from '../collect/families.ts'
import { makeFolder, writeDurably } from '../engine/durable-file.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { unifiedDiff } from '../report/file-diff.ts'
import { policiesJson, policiesText } from '../report/policies-text.ts'
import { commonOptions, inventoryOf } from './call.ts'
import { loadFacts, writeNamed } from './files.ts'
import type { Terminal } from './terminal.ts'

interface PoliciesFlags {
  facts?: string
  output?: string
}

export async function policies({ facts: file, output }: PoliciesFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  const { json, terminal } = options
  const inventory = inventoryOf(options, file === undefined)
  const facts = await (file === undefined ? readNow(inventory, terminal) : loadFacts(file, inventory))
  const { correctPolicies } = inventory.cilium
  const after = afterMove(facts, inventory.cilium)
  const { comparison } = after
  const { corrections } = correctPolicies ? after : corrected(facts, inventory.cilium)
  const compared = {
    ...comparison,
    cluster: facts.cluster,
    policies: facts.kube.policies.length,
    corrections,
    correctPolicies,
    findings: correctionFindings(facts, inventory.accept),
  }
  if (output !== undefined) await writeNamed(output, () => save(output, corrections))
  const lines = [...policiesText(compared, terminal), ...nextSteps(corrections, output, correctPolicies)]
  process.stdout.write(json ? printedJson(policiesJson(compared), 2) : `${lines.join('\n')}\n`)
}

/** The nodes and the API, without the probes and dry runs of a plan. */
async function readNow(inventory: Inventory, terminal: Terminal): Promise<Facts> {
  const { openForReading } = await import('./session.ts')
  await using cluster = openForReading(inventory, terminal)
  return await cluster.reader.read(nodeFamilies, 'all', null)
}

/** Names come from the API, or from a file of facts. */
const fileOf = ({ policy, name }: Correction) =>
  `${policy.split('/')[0]}.${name}.yaml`.replaceAll(/[^A-Za-z0-9.-]|^\.+/g, '_')

async function save(folder: string, corrections: readonly Correction[]): Promise<void> {
  for (const correction of corrections) {
    const place = join(folder, correction.apply)
    await makeFolder(place)
    await writeDurably(join(place, fileOf(correction)), correction.manifest)
  }
}

function nextSteps(corrections: readonly Correction[], folder: string | undefined, byRun: boolean): string[] {
  if (corrections.length === 0) return []
  if (folder === undefined) return ['', 'To write the corrections into files: migrate policies -o FOLDER']
  if (byRun) return ['', `The corrections are in ${folder}. You need not apply them, because the run does.`]
  const of = (apply: Correction['apply']) => corrections.filter((one) => one.apply === apply)
  const changed = corrections.flatMap(({ replaces, manifest, policy }) =>
    replaces === null ? [] : ['', ...unifiedDiff({ subject: policy, before: replaces, after: manifest }).lines],
  )
  return [
    ...changed,
    '',
    ...(of('before').length === 0
      ? []
      : [
          'Apply these policies before the move. They change nothing under kube-router:',
          `  kubectl apply -f ${join(folder, 'before')}`,
        ]),
    ...(of('after').length === 0
      ? []
      : ['Apply these policies after the step canary-healthy:', `  kubectl apply -f ${join(folder, 'after')}`]),
  ]
}
