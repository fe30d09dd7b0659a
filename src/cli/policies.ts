import { join } from 'node:path'
import type { Command } from 'commander'
import { readableCommand } from '../base/quote.ts'
import { printedJson, visible } from '../base/visible.ts'
import { managerText } from '../cluster/cilium/standing-checks.ts'
import { namespacedName } from '../cluster/pods/namespaced-name.ts'
import type { Edit } from '../cluster/policies/edits.ts'
import { policyManifest } from '../cluster/policies/manifests.ts'
import { surveyOf } from '../cluster/policies/survey.ts'
import type { Policy } from '../cluster/policies/verdict.ts'
import { nodeFamilies } from '../collect/families.ts'
import { makeFolder, writeDurably } from '../engine/durable-file.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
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
  const compared = { ...surveyOf(facts, inventory), cluster: facts.cluster, policies: facts.kube.policies.length }
  if (output !== undefined) await writeNamed(output, () => save(output, compared.edits))
  const lines = [...policiesText(compared, terminal), ...nextSteps(compared.edits, output)]
  process.stdout.write(json ? printedJson(policiesJson(compared), 2) : `${lines.join('\n')}\n`)
}

/** The nodes and the API, without the probes and dry runs of a plan. */
async function readNow(inventory: Inventory, terminal: Terminal): Promise<Facts> {
  const { openForReading } = await import('./session.ts')
  await using cluster = openForReading(inventory, terminal)
  return await cluster.reader.read([...nodeFamilies, 'installation'], 'all', null)
}

/** Names come from the API, or from a file of facts. */
const fileOf = (folder: string, { namespace, name }: Policy): string =>
  join(folder, `${namespace}.${name}.yaml`.replaceAll(/[^A-Za-z0-9.-]|^\.+/g, '_'))

async function save(folder: string, edits: readonly Edit[]): Promise<void> {
  if (edits.length > 0) await makeFolder(folder)
  for (const policy of edits.flatMap(({ edited }) => edited))
    await writeDurably(fileOf(folder, policy), policyManifest(policy))
}

function nextSteps(edits: readonly Edit[], folder: string | undefined): string[] {
  if (edits.length === 0) return folder === undefined ? [] : ['', 'No policy has an edit, so no file was written.']
  if (folder === undefined) return ['', 'To write the edited policies into files: migrate policies -o FOLDER']
  const lines = edits.flatMap(({ policy, edited }) =>
    edited.map((one) => {
      const file = fileOf(folder, one)
      if (policy.manager)
        return `${namespacedName(one)}: copy ${file} into the source of ${managerText(policy.manager)}`
      // `kubectl apply` would drop the labels and annotations, which the file lacks.
      const verb = one.name === policy.name ? ['patch', '--type', 'merge', '--patch-file', file] : ['create']
      return readableCommand(['kubectl', ...verb, '-f', file])
    }),
  )
  return [
    '',
    'No run applies these edits. Make them in your own files, or in the cluster:',
    ...lines.map((line) => `  ${visible(line)}`),
  ]
}
