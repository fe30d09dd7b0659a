/** Trials that an earlier release began, and this one ends. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { clusterDns } from '../../src/lab/scenarios/manifests.ts'
import { buildProgramOf, checkOut } from '../support/earlier-release.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'
import { traces } from './support/traces.ts'
import { startWitness } from './support/witness.ts'

const name = 'take-over'
let lab: Lab
let expectUnnoticed: () => Promise<void>

beforeAll(async () => {
  await takeDown(name)
  const workload = (_nodes, images) => ({ pods: 1, objects: clusterDns(images.dns) })
  lab = await up({ name, servers: 1, agents: 1, twin: { summary: 'DNS', minNodes: 2, workload } })
  expectUnnoticed = await startWitness(lab, 's1', 'a1')
})
afterEach(() => expectUnnoticed())
afterAll(() => takeDown(name))

const onBoth = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))
const keepers = () => onBoth('readlink /proc/$(systemctl show -P MainPID cni-migrate-handover)/exe')

/** With the program that is their keeper. */
const releases = {
  '0.11.3': { commit: '318c86aa', keeper: /sh\n$/ },
  '0.17.2': { commit: '0773150d', keeper: /\/data\/cni-migrate\// },
  '0.20.10': { commit: 'b36c0b77', keeper: /\/data\/cni-migrate\// },
}

async function earlierRun(commit: string, ...args: string[]) {
  // An earlier release can't read the journals that this one has written to.
  rmSync(join(lab.stateDir, '.migrate'), { recursive: true, force: true })
  // systemd remembers a removed service until a reload, and 0.11.3 would start it as this release had written it.
  await onBoth('systemctl daemon-reload')
  const clone = await checkOut(commit)
  await buildProgramOf(clone)
  const main = join(clone, 'src/cli/main.js')
  const env = { MIGRATE_INVENTORY: lab.inventoryFile }
  return await lab.run([process.execPath, main, 'run', ...args, '--yes'], { env })
}

async function earlierTrial({ commit, keeper } = releases['0.11.3']): Promise<void> {
  const old = await earlierRun(commit, '--until', 'trial')
  expect(old.code, `${old.stdout}\n${old.stderr}`).toBe(exitCodes.stopped)
  for (const program of await keepers()) expect(program).toMatch(keeper)
}

test('a move that 0.20.10 has finished is rolled back', async () => {
  const old = await earlierRun(releases['0.20.10'].commit)
  expect(old.code, `${old.stdout}\n${old.stderr}`).toBe(0)
  await mustMigrate(lab, 'rollback', '--yes')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})

test('one of 0.17.2 is rolled back', async () => {
  await earlierTrial(releases['0.17.2'])
  expect(await mustMigrate(lab, 'rollback', '--yes')).toContain('replaced the keeper')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})

test.each(['0.17.2', '0.20.10'] as const)('one of %s is committed, and then rolled back', async (release) => {
  await earlierTrial(releases[release])
  const said = await mustMigrate(lab, 'resume', '--yes')
  for (const words of ['replaced the keeper', 'the run is finished']) expect(said).toContain(words)
  await mustMigrate(lab, 'rollback', '--yes')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})

test('one of 0.11.3 is switched back, and then rolled back', async () => {
  await earlierTrial()
  expect(await mustMigrate(lab, 'rollback', '--to', 'proved', '--yes')).toContain('replaced the keeper')
  for (const program of await keepers()) expect(program).toContain('/data/cni-migrate/')
  await mustMigrate(lab, 'rollback', '--yes')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})

test('one of 0.11.3 is committed and rolled back by a machine without its folder', async () => {
  await earlierTrial()
  rmSync(join(lab.stateDir, '.migrate'), { recursive: true })
  const said = await mustMigrate(lab, 'resume', '--yes')
  for (const words of ['the sysctls that s1, a1 had before the move', 'replaced the keeper', 'the run is finished'])
    expect(said).toContain(words)
  await mustMigrate(lab, 'rollback', '--yes')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})

test('one of 0.11.3 keeps its flows, and is committed', async () => {
  await earlierTrial()
  // Without the time of each line's last sighting.
  const tables = () =>
    onBoth(`sed -nE 's/^(record [0-9]+) .*/\\1/p; s/^(flow .* 1 0 [0-9]+) [0-9]+$/\\1/p' /run/cni-migrate-drops/table`)
  await expect.poll(async () => (await tables()).join(), { interval: 1_000 }).toContain('flow ')
  const before = await tables()
  const renewed = await migrate(lab, ['resume', '--until', 'trial', '--yes'])
  for (const what of ['the keeper', 'the service cni-migrate-drops'])
    expect(renewed.stdout).toContain(`replaced ${what}`)
  // It writes its own table when it ends.
  await onBoth('systemctl restart cni-migrate-drops')
  for (const [at, table] of (await tables()).entries())
    expect(table.split('\n')).toEqual(expect.arrayContaining(before[at].split('\n')))
  expect(await mustMigrate(lab, 'resume', '--yes')).toContain('the run is finished')
  for (const left of await onBoth('ip -o link; ls /etc/systemd/system /var/lib/rancher/k3s/data'))
    expect(left).not.toMatch(/flannel|cni-migrate/)
})
