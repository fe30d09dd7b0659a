/** Earlier releases come from git's history, so a shallow clone has none. */
import { existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'
import { mustRun } from '../../src/base/program.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))

/** With today's dependencies, which include those of each release so far. */
export async function checkOut(commit: string): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'release-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  await mustRun(['git', 'archive', '-o', join(dir, 'source.tar'), commit], { cwd: root })
  await mustRun(['tar', '-xf', 'source.tar'], { cwd: dir })
  symlinkSync(join(root, 'node_modules'), join(dir, 'node_modules'))
  return dir
}

/** Builds the nodes' program of that release, if it has one. Commands in a lab can't download what the build needs. */
export async function buildProgramOf(clone: string): Promise<void> {
  const builds = resolve(clone, 'src/access/program/builds.ts')
  if (!existsSync(builds)) return
  const { openBuilds } = await import(builds)
  await openBuilds(console.log)(process.arch === 'arm64' ? 'arm64' : 'amd64')
}
