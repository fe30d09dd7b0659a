import { dirname } from 'node:path/posix'
import { applyPatch, structuredPatch } from 'diff'
import { z } from 'zod'
import { readFile, removeFile, writeFileAtomic } from '../../access/ssh/files.ts'
import { mustWrite } from '../../access/ssh/run.ts'
import { bytesOf, textOf } from '../../access/ssh/text.ts'
import { FailedError, unlessThrown } from '../../base/errors.ts'
import { sha256 } from '../../engine/json.ts'
import { type Operation, type TaskContext, toDo } from '../../engine/model.ts'
import { type Facts, type NodeFacts, withNode } from '../../model/facts/facts.ts'
import { pathSchema } from '../../model/facts/names.ts'
import { hasMarks, shownDigest } from '../../model/facts/secrets.ts'
import { backupName } from '../../model/steps/backups.ts'
import type { World } from '../../model/steps/world.ts'
import { effectiveFlags } from './effective-flags.ts'
import {
  argumentIn,
  asArguments,
  defaultConfig,
  dropInPath,
  editDropIn,
  editUnit,
  editYaml,
  type FlagEdit,
  isOwnDropIn,
  isOwnLine,
  settingIn,
  uneditDropIn,
} from './flag-edits.ts'
import { shownFile } from './shown-files.ts'

interface FlagsWanted {
  /** Names and values. For those that switch flannel off or on, see flannel/flags.ts. */
  flags: Readonly<Record<string, string>>
  again?: true
}

interface FlagsChange {
  files: FileEdit[]
  /** An earlier step of the same run edits these files too, so their digests are not known when planning. */
  again?: true
}

interface FileEdit {
  path: string
  /** `yaml`: a person's configuration file. Only changes of release 0.1.0 edit one. */
  kind: 'unit' | 'yaml' | 'drop-in'
  edits: FlagEdit[]
  /** null: the file does not exist yet. `sha256`: see `shownDigest`. */
  before: { sha256: string; mode: number; uid: number; gid: number } | null
  /** Texts for the diff, with secrets masked. `after` is null when the file is deleted. */
  masked: { before: string | null; after: string | null }
  /** Pre-flight blocks: a flag is written in a way that cannot be edited. */
  notPlain?: true
}

/**
 * Sets K3s flags on a server, in a drop-in of our own: it still wins when Terraform or Ansible writes config.yaml again.
 * Arguments win over every file, so a flag that is an argument is edited in the unit.
 * Not for agents: they get these flags from a server when they start, and with a server-only
 * flag in their files they do not start.
 */
export const k3sFlags: Operation<Facts, World, FlagsWanted, FlagsChange> = {
  name: 'k3s.flags',
  reads: ['k3s'],
  diff(facts, target, { flags, again }) {
    const files = fileEdits(facts, target, flags)
    return files.length === 0 ? null : { files, ...(again ? { again } : {}) }
  },
  predict: (facts, target, change) =>
    withNode(facts, target, (node) => {
      const k3s = { ...node.k3s, files: { ...node.k3s.files }, flags: { ...node.k3s.flags } }
      for (const { path, before, edits, masked } of change.files) {
        if (masked.after === null) delete k3s.files[path]
        else k3s.files[path] = { ...(before ?? newFile), sha256: sha256(Buffer.from(masked.after)), text: masked.after }
        const left = masked.after === null ? flagsWithout(k3s, path) : {}
        for (const { key, value } of edits) k3s.flags[key] = left[key] ?? { value, from: path }
      }
      return { k3s }
    }),
  fingerprint: (change) =>
    change.files.map(({ path, edits, before }) => ({
      path,
      edits: edits.map((edit) => ({ ...edit })),
      ...(change.again ? {} : { before: before?.sha256 ?? null }),
    })),
  render: (change) => ({
    summary: change.files
      .map(
        (file) =>
          `${file.masked.after === null ? 'delete' : file.before ? 'edit' : 'write'} ${file.path}: ${file.edits.map((e) => `${e.key}=${e.value}`).join(', ')}`,
      )
      .join('; '),
    diffs: change.files.map((file) => ({ subject: file.path, before: file.masked.before, after: file.masked.after })),
  }),
  async apply(world, target, change) {
    const node = world.nodes.get(target)
    for (const file of change.files) {
      // A file that must not exist yet is not read first, because K3s may be stopped meanwhile. Writing fails if it
      // exists.
      const now = file.before && (await readFile(node, file.path))
      if ((now ? await digestNow(world, target, file, now.sha256) : undefined) !== file.before?.sha256)
        throw new FailedError(`${file.path} has changed since the plan was made. It was left as it is`, {
          host: target,
          next: 'migrate plan',
        })
      if (now && file.before)
        for (const [name, bytes] of backupsOf(file.path, file.before.sha256, now.bytes))
          await world.backups.put(target, name, bytes)
      if (now && file.masked.after === null) {
        await removeFile(node, file.path, now.sha256, true)
        continue
      }
      const text = edited(file, now ? textOf(now.bytes) : '')
      const { mode, uid, gid } = file.before ?? newFile
      if (!file.before) await mustWrite(node, ['mkdir', '-p', dirname(file.path)], 30_000)
      const expectedSha256Before = now?.sha256 ?? null
      await writeFileAtomic(node, file.path, bytesOf(text), { mode, uid, gid, expectedSha256Before })
    }
    await reloadUnits(world, target, change)
  },
  async verify(world, target, change, task) {
    const flags = (await world.look(['k3s'], [target])).nodes[target]?.k3s.flags ?? {}
    for (const file of change.files)
      for (const { key, value } of file.edits) {
        const { value: now = 'not set', from = 'K3s' } = flags[key] ?? {}
        if (now !== value)
          throw new FailedError(`${key} was set to ${value} in ${file.path}, but is ${now} (${from})`, { host: target })
      }
    for (const { path, edits } of change.files.filter(({ kind }) => kind === 'unit'))
      await task.note(
        `${toDo}${target} ${asArguments(edits)}`,
        `${target}: your playbook or K3s' install command would overwrite ${path}. Give that playbook or command these arguments, in place of their former values: ${asArguments(edits)}`,
      )
  },
  undoUses: z.object({ files: z.array(z.object({ path: pathSchema })) }),
  undo: {
    how: 'restore the previous files from the backup; remove the files that the run added. Changes that others have made in them since are kept',
    async run(world, target, change, task) {
      const node = world.nodes.get(target)
      for (const file of change.files) {
        const now = await readFile(node, file.path)
        if (file.kind === 'drop-in' && file.masked.after !== null) {
          await undoInDropIn(world, target, file, now, task)
          continue
        }
        if (!file.before) continue
        const noted = await world.backups.get(target, digestOfBytes(file.path, file.before.sha256))
        const digest = noted === null ? file.before.sha256 : textOf(noted)
        if (now?.sha256 === digest) continue
        // The step failed before it came to this file.
        if (now && noted === null && isShownAsMasked(file) && !isEdited(textOf(now.bytes), file)) continue
        const bytes =
          (await world.backups.get(target, backupOf(file.path, digest))) ??
          (await world.backups.get(target, backupName(file.path)))
        if (!bytes || sha256(bytes) !== digest)
          throw new FailedError(`the backup of ${file.path} is missing or damaged. The file was left as it is`, {
            host: target,
          })
        const { mode, uid, gid } = file.before
        if (!now) await mustWrite(node, ['mkdir', '-p', dirname(file.path)], 30_000)
        const former = (now && (await keepingLaterChanges(world, target, file, textOf(bytes), now, task))) ?? bytes
        await writeFileAtomic(node, file.path, former, { mode, uid, gid, expectedSha256Before: now?.sha256 ?? null })
      }
      await reloadUnits(world, target, change)
    },
  },
}

/** The text of a file of which the change has only marks. */
async function backedUp({ backups }: World, target: string, path: string, shown: string): Promise<string | null> {
  const digest = await backups.get(target, digestOfBytes(path, shown))
  const bytes = digest && (await backups.get(target, backupOf(path, textOf(digest))))
  return bytes && textOf(bytes)
}

async function undoInDropIn(
  world: World,
  target: string,
  { path, edits, before, masked }: FileEdit,
  now: { bytes: Uint8Array; sha256: string } | null,
  task: TaskContext,
): Promise<void> {
  const present = now ? textOf(now.bytes) : ''
  const formerText = (before && (await backedUp(world, target, path, before.sha256))) ?? masked.before ?? ''
  const rest = uneditDropIn(present, edits, formerText)
  if (rest === present) return
  const former = formerText.split('\n')
  if (now && present.split('\n').some((line) => !isOwnLine(line) && !former.includes(line)))
    await keepChanged(world, target, path, now, rest !== null, task)
  const node = world.nodes.get(target)
  // Also without the file: the step may have failed after it created the folder.
  if (now === null || rest === null) return await removeFile(node, path, now?.sha256 ?? '', true)
  const { mode, uid, gid } = before ?? newFile
  await writeFileAtomic(node, path, bytesOf(rest), { mode, uid, gid, expectedSha256Before: now.sha256 })
}

/** Saves a file that somebody has changed since the run, and says so. @param isKept that change stays on the node */
async function keepChanged(
  world: World,
  target: string,
  path: string,
  now: { bytes: Uint8Array; sha256: string },
  isKept: boolean,
  task: TaskContext,
): Promise<void> {
  await world.backups.put(target, backupOf(path, now.sha256), now.bytes)
  await task.note(
    `changed since ${target} ${path}`,
    `${target}: ${path} was changed after the run. ${isKept ? 'Only what the run wrote was reverted' : 'The previous file is restored'}. The changed file is in the run's folder, under backups/${target}`,
  )
}

/**
 * The file without the flags that this run set, if somebody has changed it since. Otherwise null: the former file comes back. The
 * present one is kept with the backups.
 */
async function keepingLaterChanges(
  world: World,
  target: string,
  file: FileEdit,
  former: string,
  now: { bytes: Uint8Array; sha256: string },
  task: TaskContext,
): Promise<Uint8Array | null> {
  const written = file.masked.after === null ? '' : edited(file, former)
  const present = textOf(now.bytes)
  if (present === written) return null
  // Taken back before, by a rollback that was interrupted.
  if (!isEdited(present, file)) return now.bytes
  const back = structuredPatch(file.path, file.path, written, former, undefined, undefined, { context: 0 })
  const merged = applyPatch(present, back) || withFormerValues(file, former, present)
  const kept = merged !== false && merged.trim() !== ''
  await keepChanged(world, target, file.path, now, kept, task)
  return kept ? bytesOf(merged) : null
}

/** For a file in which somebody has changed the very lines that the run edited, such as an ExecStart of one line. */
function withFormerValues(file: FileEdit, former: string, present: string): string | false {
  if (file.kind === 'drop-in') return false
  const valueIn = file.kind === 'unit' ? argumentIn : settingIn
  const edits = file.edits
    .filter((edit) => isEdited(present, { ...file, edits: [edit] }))
    .map(({ key }) => ({ key, value: valueIn(former, key) }))
  return edited({ ...file, edits }, present)
}

const newFile = { mode: 0o600, uid: 0, gid: 0 }

/** Several steps may edit the same file. Each has a backup of its own, named after the digest. */
const backupOf = (path: string, digest: string): string => `${backupName(path)}.${digest.slice(0, 12)}`

/** Of a file with secrets, only the backups may have the digest of its bytes. */
const digestOfBytes = (path: string, shown: string): string => `${backupOf(path, shown)}.sha256`

/** What the undo needs, by name and in the order of writing. @param shown the digest that the change has */
export function backupsOf(path: string, shown: string, bytes: Uint8Array): [string, Uint8Array][] {
  const digest = sha256(bytes)
  const copy: [string, Uint8Array] = [backupOf(path, digest), bytes]
  return digest === shown ? [copy] : [copy, [digestOfBytes(path, shown), bytesOf(digest)]]
}

/** Changes of earlier releases have the digest of the bytes, also for a file with secrets. */
const isShownAsMasked = ({ before, masked }: FileEdit): boolean =>
  masked.before !== null && hasMarks(masked.before) && before?.sha256 === sha256(masked.before)

/** In the form that the change has. Only the node can mask a file. */
async function digestNow(world: World, target: string, file: FileEdit, ofBytes: string): Promise<string | undefined> {
  if (!isShownAsMasked(file)) return ofBytes
  return (await world.look(['k3s'], [target])).nodes[target]?.k3s.files[file.path]?.sha256
}

type K3s = NodeFacts['k3s']

export const isConfig = ({ config = defaultConfig }: K3s, path: string): boolean =>
  path === config || path.startsWith(`${config}.d/`)

/** What the other configuration files and K3s' defaults say. */
export function flagsWithout(k3s: K3s, own: string): K3s['flags'] {
  const files = Object.keys(k3s.files)
    .filter((path) => path !== own && isConfig(k3s, path))
    .sort()
    // Without quotes, YAML would read a mark as an alias.
    .map((path) => ({ path, text: (k3s.files[path]?.text ?? '').replace(/(?<=[:-][ \t]+)\*{3}$/gm, '"***"') }))
  return effectiveFlags({ role: 'server', args: [], files, env: [] }).flags
}

/** Whether K3s has these values without our drop-in, and it has nothing else. Then it is deleted, as it says itself. */
function isObsolete(k3s: K3s, own: string, edits: readonly FlagEdit[]): boolean {
  const keys = [...(k3s.files[own]?.text ?? '').matchAll(/^([\w-]+)\+?:/gm)].map(([, key = '']) => key)
  if (keys.length === 0 || !keys.every((key) => edits.some((edit) => edit.key === key))) return false
  const left = flagsWithout(k3s, own)
  return edits.every(({ key, value }) => left[key]?.value === value)
}

/** Facts of an earlier release hide less. With today's marks, their files have the digests that they have when they are read again. */
export function shownNow(k3s: K3s, path: string): K3s['files'][string] | undefined {
  const file = k3s.files[path]
  return file && { ...file, text: shownFile(path, file.text, isConfig(k3s, path)) }
}

function fileEdits(facts: Facts, target: string, wanted: FlagsWanted['flags']): FileEdit[] {
  const k3s = facts.nodes[target]?.k3s
  if (!k3s) return []
  const byPath = new Map<string, FlagEdit[]>()
  for (const [key, value] of Object.entries(wanted)) {
    const { value: now, from = 'default' } = k3s.flags[key] ?? {}
    if (now === value) continue
    const staysThere = from in k3s.files && (isOwnDropIn(from) || !isConfig(k3s, from))
    const path = staysThere ? from : dropInPath(k3s.config, Object.keys(k3s.files))
    byPath.set(path, [...(byPath.get(path) ?? []), { key, value }])
  }
  return [...byPath].map(([path, edits]): FileEdit => {
    const file = shownNow(k3s, path)
    const kind = isOwnDropIn(path) ? 'drop-in' : 'unit'
    const before = file ? { sha256: shownDigest(file), mode: file.mode, uid: file.uid, gid: file.gid } : null
    const isDeleted = kind === 'drop-in' && isObsolete(k3s, path, edits)
    const after = isDeleted ? null : editedIfPlain({ path, kind, edits }, file?.text ?? '')
    return {
      path,
      kind,
      edits,
      before,
      masked: { before: file?.text ?? null, after: after === undefined ? (file?.text ?? '') : after },
      ...(after === undefined && { notPlain: true }),
    }
  })
}

/** undefined: a flag is written in a way that cannot be edited, such as JSON. */
const editedIfPlain = (file: Pick<FileEdit, 'kind' | 'edits' | 'path'>, text: string): string | undefined =>
  unlessThrown(() => edited(file, text))

const edited = ({ kind, edits, path }: Pick<FileEdit, 'kind' | 'edits' | 'path'>, text: string): string =>
  kind === 'drop-in'
    ? editDropIn(text, edits)
    : edits.reduce((now, edit) => (kind === 'unit' ? editUnit : editYaml)(now, edit, path), text)

/** Whether a file still has what one of the edits wrote. */
const isEdited = (text: string, file: FileEdit): boolean =>
  file.edits.some((edit) => editedIfPlain({ ...file, edits: [edit] }, text) === text)

/** systemd must read a changed unit again. */
async function reloadUnits(world: World, target: string, change: FlagsChange): Promise<void> {
  if (!change.files.some((file) => file.kind === 'unit')) return
  await mustWrite(world.nodes.get(target), ['systemctl', 'daemon-reload'], 60_000)
}
