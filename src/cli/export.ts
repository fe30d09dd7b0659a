import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Command } from 'commander'
import { readKube } from '../access/kube/read.ts'
import { InputError } from '../base/errors.ts'
import { readWritten } from '../base/files/read.ts'
import { textOf } from '../base/files/text.ts'
import { printedJson, visible } from '../base/visible.ts'
import { parseYaml } from '../base/yaml-text.ts'
import {
  applicationOfCilium,
  type ExportedFile,
  exportedRelease,
  mayHaveSecrets,
  type Release,
  readInstalled,
  releaseFromK3s,
  withVersionComment,
} from '../changes/release/exported.ts'
import { ownFile } from '../changes/release/own-file.ts'
import { dropsOtherPorts } from '../cluster/cilium/release-table.ts'
import { exportedCorrections } from '../cluster/policies/earlier-releases/exported.ts'
import { correctionsGone, judgedBy } from '../cluster/policies/earlier-releases/left.ts'
import { expiry, relayWillExpire } from '../cluster/values/certificates.ts'
import { claimsAddresses, servicesAtNodes } from '../cluster/values/node-addresses.ts'
import { makeFolder, writeDurably } from '../engine/durable-file.ts'
import { refuseOthers } from '../engine/own-file.ts'
import { valuesFileOf } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { withChartVersion } from '../inventory/values-file/completed.ts'
import { refuseValuesOfTrial } from '../moves/in-place/trial.ts'
import { correctionFindingsText } from '../report/policies-text.ts'
import { paragraph, table } from '../report/table.ts'
import { commonOptions, inventoryOf } from './call.ts'
import { isOneOf, writeNamed } from './files.ts'
import { openForReading } from './session.ts'

/** The person's values file with the installed values in it, and what they must know of it. */
function ownFileOf(
  inventory: Inventory,
  release: Release,
  isFree: (name: string) => boolean,
): { files: ExportedFile[]; remarks: string[] } {
  const [path, { wanted }] = [valuesFileOf(inventory), inventory.cilium]
  if (path === undefined || wanted === undefined) return { files: [], remarks: [] }
  const bytes = readWritten(path, refuseOthers)
  const { text: completed, added, remarks } = ownFile(textOf(bytes, wanted.file), wanted, inventory.cilium, release)
  if (completed === null) return { files: [], remarks }
  const text =
    withChartVersion(completed, wanted.file, release.version) ?? withVersionComment(completed, release.version)
  const file = {
    name: isFree(basename(path)) ? basename(path) : `your-${basename(path)}`,
    text: Buffer.from(bytes).includes('\r\n') ? text.replaceAll('\n', '\r\n') : text,
    reader: `the tool that you use now: a copy of your values file, with ${added === 1 ? '1 value' : `${added} values`} added`,
  }
  return { files: [file], remarks }
}

/** @throws InputError if a file would replace the person's values file or the inventory with something else */
export function filesFor(
  folder: string,
  inventory: Inventory,
  release: Release,
  repo: string,
  corrections = '',
): { files: ExportedFile[]; changing: ExportedFile[]; remarks: string[] } {
  const reader = 'the tool that deploys your NetworkPolicies: their corrections'
  const ours = [
    ...exportedRelease(release, repo),
    ...(corrections ? [{ name: 'policies.yaml', text: corrections, reader }] : []),
  ]
  const originals = [valuesFileOf(inventory), inventory.file]
  const isOriginal = (name: string) => isOneOf(join(folder, name), originals)
  const isFree = (name: string) => !isOriginal(name) && ours.every((one) => one.name !== name.toLowerCase())
  const own = ownFileOf(inventory, release, isFree)
  const files = [...ours, ...own.files]
  // An earlier export may be the person's file by now, and lack only the comment.
  const says = (text: string) => withVersionComment(text, release.version)
  const changing = files.filter(
    ({ name, text }) => !isOriginal(name) || says(readFileSync(join(folder, name), 'utf8')) !== says(text),
  )
  const replacing = changing.find(({ name }) => isOriginal(name))
  if (replacing !== undefined)
    throw new InputError(
      `${join(folder, replacing.name)} is your own file, and the export would replace it. Nothing was written`,
      {
        next: 'Name another folder: migrate export FOLDER',
      },
    )
  return { files, changing, remarks: own.remarks }
}

export async function exportRelease(folder: string, _flags: object, self: Command): Promise<void> {
  const options = commonOptions(self)
  const { json, terminal } = options
  const inventory = inventoryOf(options, true)
  await using cluster = openForReading(inventory, terminal)
  const [release, application] = await Promise.all([readInstalled(cluster.kube), applicationOfCilium(cluster.kube)])
  if (application?.syncs)
    throw new InputError(
      "Argo CD manages Cilium, and does not update helm's record, from which the export takes the values. Nothing was written",
      {
        next: `To see the values: kubectl -n ${application.namespace} get application ${application.name} -o yaml. To export what helm has applied last, first remove the Application's syncPolicy.automated`,
      },
    )
  if (release === null)
    throw new InputError('Cilium has no Helm release in this cluster, so there is nothing to export', {
      next: 'To see what a move would do: migrate plan',
    })
  refuseValuesOfTrial(release.values)
  const { chart } = inventory.cilium
  const repo = 'repo' in chart ? chart.repo : 'https://helm.cilium.io'
  const corrections = await exportedCorrections(cluster.kube)
  const { files, changing, remarks } = filesFor(folder, inventory, release, repo, corrections)
  const findings =
    corrections === '' ? [] : correctionsGone(await cluster.reader.read(judgedBy, 'answering', null), inventory)
  await writeNamed(folder, async () => {
    await makeFolder(folder)
    for (const { name, text } of changing) await writeDurably(join(folder, name), text)
  })
  if (json) {
    process.stdout.write(printedJson({ kind: 'exported', folder, files: files.map(({ name }) => name), findings }))
    return
  }
  const isExposed =
    claimsAddresses(parseYaml(release.values)) &&
    servicesAtNodes({ kube: await readKube(cluster.kube), nodes: {} }).length > 0
  const warnings = [
    application && 'These files have what helm has applied last. They lack what Argo CD has changed since.',
    release.chartObject?.isAsInstalled === false &&
      "These files describe the installed release. K3s' HelmChart object has other values, or another version.",
    'path' in chart &&
      `The inventory takes the chart from a file. The exported files name the repository ${repo} instead. If you use another repository, edit them.`,
    isExposed &&
      `ServiceLB publishes the nodes' addresses. Cilium ${dropsOtherPorts.first} and later can cut pods off from the nodes whose addresses it publishes.\nAdd defaultLBServiceIPAM: none to the values: docs/after-the-move.md#upgrade-cilium`,
    relayWillExpire(parseYaml(release.values) ?? {}) &&
      `${expiry.what}. argocd.yaml renews them. In the other files, ${expiry.instead}.`,
    mayHaveSecrets(release) &&
      'The values may contain secrets. If they do, encrypt these files before you put them into Git.',
    release.chartObject &&
      "K3s' helm controller manages Cilium now. Detach Cilium's release from K3s before Flux, Argo CD or helm takes over.\nRun these three commands together, and Cilium keeps running. The last command alone would uninstall Cilium:",
  ]
  const rows = files.map(({ name, reader }) => [name, `for ${reader}`])
  const lines = [
    `Wrote into ${visible(folder)}:`,
    ...table(rows, terminal.width),
    ...[...remarks.map(visible), ...warnings].flatMap((text) => (text ? ['', ...paragraph(text, terminal.width)] : [])),
    ...(release.chartObject ? releaseFromK3s.map((line) => `  ${line}`) : []),
    ...correctionFindingsText(findings, terminal),
  ]
  process.stdout.write(`${lines.join('\n')}\n`)
}
