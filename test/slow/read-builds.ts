/** Asks the files of a test which builds they are: docs/testing.md#which-builds */
import { chmodSync, constants, copyFileSync, mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InputError } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import type { RealK3s } from '../../src/lab/real-k3s.ts'
import { realK3s } from '../lab/support/fresh-lab.ts'
import { type Build, type Builds, type Claim, k3sClaim, localBuild, releasedBuild } from './builds.ts'

/** @param variable describes the source of local files */
export const buildOf = (claim: Claim, isLocal: boolean, variable: string): Build =>
  isLocal ? localBuild(claim, process.env[variable], variable) : releasedBuild(claim)

/** Runs a copy, because a download is not executable. */
async function printedVersion(binary: string): Promise<string> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'k3s-version-'))
  const copy = join(folder.path, 'k3s')
  copyFileSync(binary, copy, constants.COPYFILE_FICLONE)
  chmodSync(copy, 0o700)
  return await mustRun([copy, '--version'])
}

export async function readBuilds({ binary, chart }: RealK3s, areLocal: boolean): Promise<Builds> {
  if (chart === undefined) throw new InputError("no test ran: REAL_CHART must name Cilium's chart")
  return {
    k3s: buildOf(k3sClaim(await printedVersion(binary)), areLocal, 'REAL_K3S_BUILD'),
    cilium: buildOf({ version: chart.version }, areLocal, 'REAL_CILIUM_BUILD'),
  }
}

/** Of the K3s and Cilium that the variables name. */
export const buildsOfRealTests = async (): Promise<Builds> =>
  readBuilds(await realK3s(), process.env.REAL_IMAGES !== undefined)
