import { join } from 'node:path'
import type { Command } from 'commander'
import { readChart, readKube } from '../access/kube/read.ts'
import { InputError } from '../base/errors.ts'
import { printedJson } from '../base/visible.ts'
import { parseYaml } from '../base/yaml-text.ts'
import { refuseValuesOfTrial } from '../cluster/in-place/trial.ts'
import { exportedRelease, hasSecrets, releaseFromK3s } from '../cluster/release/exported.ts'
import { claimsAddresses, servicesAtNodes } from '../cluster/values/node-addresses.ts'
import { makeFolder, writeDurably } from '../engine/durable-file.ts'
import { table } from '../report/table.ts'
import { commonOptions, inventoryOf } from './call.ts'
import { writeNamed } from './files.ts'
import { openForReading } from './session.ts'

export async function exportRelease(folder: string, _flags: object, self: Command): Promise<void> {
  const options = commonOptions(self)
  const { json, terminal } = options
  const inventory = inventoryOf(options, true)
  await using cluster = openForReading(inventory, terminal)
  const release = await readChart(cluster.kube)
  if (release === null)
    throw new InputError('the cluster has no release of Cilium', { next: 'To see what a move would do: migrate plan' })
  refuseValuesOfTrial(release.values)
  const { chart } = inventory.cilium
  const repo = 'repo' in chart ? chart.repo : 'https://helm.cilium.io'
  const files = exportedRelease(release, repo)
  await writeNamed(folder, async () => {
    await makeFolder(folder)
    for (const { name, text } of files) await writeDurably(join(folder, name), text)
  })
  if (json) {
    process.stdout.write(printedJson({ kind: 'exported', folder, files: files.map(({ name }) => name) }))
    return
  }
  const isExposed =
    claimsAddresses(parseYaml(release.values)) &&
    servicesAtNodes({ kube: await readKube(cluster.kube), nodes: {} }).length > 0
  const lines = [
    ...table(
      files.map(({ name, reader }) => [join(folder, name), `for ${reader}`]),
      terminal.width,
    ),
    ...('path' in chart
      ? ['', `The inventory takes the chart from a file. These files name ${repo}: change that if you use another.`]
      : []),
    ...(isExposed
      ? [
          '',
          "ServiceLB publishes the nodes' addresses. Cilium 1.19 and later can then cut pods off from the nodes.",
          'Add defaultLBServiceIPAM: none to the values: docs/after-the-move.md#upgrade-cilium',
        ]
      : []),
    ...(hasSecrets(release)
      ? ['', 'The values contain secrets. Encrypt these files before you put them into Git.']
      : []),
    ...(release.by === 'helm-chart-object'
      ? [
          '',
          "K3s' helm controller keeps Cilium now. Before Flux, Argo CD or helm does, detach it from K3s.",
          'Deleting the HelmChart object would uninstall Cilium. This does not touch it:',
          ...releaseFromK3s.map((line) => `  ${line}`),
        ]
      : []),
  ]
  process.stdout.write(`${lines.join('\n')}\n`)
}
