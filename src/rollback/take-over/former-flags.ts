/** K3s' files as they were before the commit. Its edits change nothing but values, so they can be taken back byte for byte. */

import { readFile } from '../../access/ssh/files.ts'
import type { Node } from '../../access/ssh/node.ts'
import { bytesOf, textOf } from '../../access/ssh/text.ts'
import { FailedError, InputError, unlessThrown } from '../../base/errors.ts'
import { withoutFlannel } from '../../cluster/flannel/flags.ts'
import { editUnit, editYaml, isOwnDropIn } from '../../cluster/k3s/flag-edits.ts'
import { backupsOf, isConfig } from '../../cluster/k3s/flags.ts'
import { sha256 } from '../../engine/json.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { hasMarks, shownDigest } from '../../model/facts/secrets.ts'
import type { Origin } from './origin.ts'

type K3s = NodeFacts['k3s']

/** A flag that the commit has set in `path`, with its former value and file. */
interface Edited {
  key: string
  path: string
  value: string
  from: string
}

/** The drop-in in which a stage has switched kube-proxy off. Only a node that has missed a rollback shows that to a take-over. */
export function kubeProxyOffIn({ flags }: K3s): string | undefined {
  const { value, from = '' } = flags['disable-kube-proxy'] ?? {}
  return value === 'true' && isOwnDropIn(from) ? from : undefined
}

export function editedFlags(k3s: K3s, { flags }: Origin): Edited[] {
  const ofCommit = Object.entries(withoutFlannel).flatMap(([key, off]) => {
    const [now, former] = [k3s.flags[key], flags[key as keyof typeof withoutFlannel]]
    if (now?.value !== off || former === undefined || former.value === off || !(now.from in k3s.files)) return []
    return isOwnDropIn(now.from) || !isConfig(k3s, now.from) ? { key, path: now.from, ...former } : []
  })
  const path = kubeProxyOffIn(k3s)
  return path ? [...ofCommit, { key: 'disable-kube-proxy', path, value: 'false', from: 'default' }] : ofCommit
}

/** null: the commit has created the file. */
function unedited(text: string, path: string, edits: readonly Edited[]): string | null {
  if (!isOwnDropIn(path)) return edits.reduce((now, edit) => editUnit(now, edit, path), text)
  const left = edits.reduce(
    (now, edit) =>
      edit.from === path ? editYaml(now, edit, path) : now.replace(new RegExp(`^${edit.key}:.*\n?`, 'm'), ''),
    text,
  )
  return /^[^#\s]/m.test(left) ? left : null
}

/** A run that was killed between an edit of the unit and its reload leaves flags that are not those of the file. */
function refuseUnloaded({ name }: Node, k3s: K3s, { flags }: Origin): void {
  for (const [key, off] of Object.entries(withoutFlannel)) {
    const [now, former] = [k3s.flags[key], flags[key as keyof typeof withoutFlannel]]
    const text = now && !isConfig(k3s, now.from) ? k3s.files[now.from]?.text : undefined
    if (now === undefined || text === undefined || former?.value === off) continue
    const isOffInFile = unlessThrown(() => editUnit(text, { key, value: off }, now.from)) === text
    if (isOffInFile === (now.value === off)) continue
    throw new InputError(`${name}: systemd has not read ${now.from} since its last change. Nothing was changed`, {
      host: name,
      next: `Run systemctl daemon-reload on ${name}. Then run this command again`,
    })
  }
}

/** `backups`: by name, as the step's undo looks for them. They may hold secrets. */
export async function formerFlags(node: Node, now: K3s, origin: Origin) {
  refuseUnloaded(node, now, origin)
  const k3s = { ...now, files: { ...now.files }, flags: { ...now.flags } }
  const backups = new Map<string, Uint8Array>()
  for (const [path, edits] of Map.groupBy(editedFlags(now, origin), (edit) => edit.path)) {
    const [masked, real] = [now.files[path], await readFile(node, path)]
    if (masked === undefined || real === null || (real.sha256 !== masked.sha256 && !hasMarks(masked.text)))
      throw new FailedError(`${node.name}: ${path} changed while it was read`, {
        host: node.name,
        next: 'Run the command again',
      })
    for (const { key, value, from } of edits) k3s.flags[key] = { value, from }
    const text = unedited(textOf(real.bytes), path, edits)
    if (text === null) {
      delete k3s.files[path]
      continue
    }
    const bytes = bytesOf(text)
    const former = { ...masked, sha256: sha256(bytes), text: unedited(masked.text, path, edits) ?? '' }
    k3s.files[path] = { ...former, sha256: shownDigest(former) }
    for (const [name, content] of backupsOf(path, shownDigest(former), bytes)) backups.set(name, content)
  }
  return { k3s, backups }
}
