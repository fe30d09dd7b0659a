/**
 * The installed package moves a practice cluster, in a run that fails once and is killed once. Unique secrets go through that run,
 * and are then searched for everywhere. The tests build on each other, in this order.
 */

import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { mustRun } from '../../src/base/program.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { kubeconfigOf, onNode, serverOf } from './support/lab-access.ts'
import { killed } from './support/migrate.ts'
import { installPackage, PATH } from './support/npm.ts'
import { type Answers, typed } from './support/typed.ts'
import { type Watch, watchArguments } from './support/watch-arguments.ts'

const name = 'installed'
const folder = mkdtempSync(join(tmpdir(), 'installed-'))
const plan = join(folder, 'plan.json')
const passphrase = 'canary-passphrase-5e1f'
/** Not a secret. It is written on a node to prove that the search finds what is there. */
const decoy = 'canary-decoy-90c2'
let lab: Lab
/** Secrets by what they are, in each form in which they could appear. */
let canaries: Record<string, string[]>
let answers: Answers
let env: Record<string, string>
let watch: Watch
/** All that `migrate` has printed. */
const screens: string[] = []

beforeAll(async () => {
  const bin = await installPackage(folder)
  lab = await freshLab({ name, servers: 1, agents: 1, datastore: 'etcd' })
  env = { PATH: `${bin}:${PATH}`, MIGRATE_INVENTORY: lab.inventoryFile }
  // The operator: a user whose sudo wants a password, with a key that wants a passphrase.
  const key = join(lab.stateDir, 'canary_key')
  copyFileSync(join(lab.stateDir, 'id_ed25519'), key)
  await mustRun(['ssh-keygen', '-q', '-p', '-P', '', '-N', passphrase, '-f', key])
  const inventory = parse(readFileSync(lab.inventoryFile, 'utf8'))
  inventory.ssh = { ...inventory.ssh, user: 'operatorpw', identityFile: 'canary_key' }
  writeFileSync(lab.inventoryFile, stringify(inventory))

  const password = readFileSync(join(lab.stateDir, 'operatorpw.password'), 'utf8').trim()
  const token = await onNode(lab, serverOf(lab), 'cat /var/lib/rancher/k3s/server/token')
  const keyData = parse(await kubeconfigOf(lab)).users[0].user['client-key-data']
  const pemLine = Buffer.from(keyData, 'base64').toString().split('\n')[1] ?? ''
  const forms = (secret: string) => [secret, Buffer.from(secret).toString('base64').replace(/=+$/, '').slice(0, -1)]
  canaries = {
    'sudo password': forms(password),
    passphrase: forms(passphrase),
    'server token': forms(token.trim().split('::server:')[1] ?? ''),
    'client key': [pemLine, keyData.slice(80, 140)],
  }
  expect(
    Object.values(canaries)
      .flat()
      .filter((form) => form.length < 12),
  ).toEqual([])
  answers = { 'Passphrase of': passphrase, 'sudo password of': password }
})
afterAll(async () => {
  await takeDown(name)
  rmSync(folder, { recursive: true })
})

const all = () => [decoy, ...Object.values(canaries).flat()]
/** Which of the secrets a text holds. */
const held = (text: string) =>
  Object.keys(canaries).filter((what) => canaries[what]?.some((form) => text.includes(form)))

function filesUnder(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
}

/** Files of a node that hold a secret, K3s' own aside, and lines of its journal that do. */
async function leftOn(node: string): Promise<string> {
  // The words go through stdin, into a file that is not looked at.
  const script = `
cat >/root/canary-words <<'END'
${all().join('\n')}
END
find / /run /tmp /dev/shm -xdev \\( -path /var/lib/rancher -o -path /etc/rancher -o -path /proc -o -path /sys -o -path /root/canary-words \\) -prune \\
  -o -type f -newer /var/lib/canary-mark -exec grep -lFf /root/canary-words {} +
journalctl --no-pager | grep -Ff /root/canary-words
rm /root/canary-words
ls -A /var/lib/cni-migrate 2>/dev/null
:`
  return await onNode(lab, node, script)
}

/** Without a terminal. */
async function piped(expected: number, ...argv: [string, ...string[]]): Promise<string> {
  const { code, stdout, stderr } = await lab.run(argv, { cwd: folder, env })
  screens.push(stdout, stderr)
  expect(code, stdout + stderr).toBe(expected)
  return stdout
}

/** At a terminal, where it must ask for each secret once. `killAt`: the fault point that kills it. */
async function migrate(expected: number, args: string, killAt?: string): Promise<string> {
  const { code, asked, screen } = await typed(lab, args, answers, { ...env, MIGRATE_FAULT_POINT: killAt })
  screens.push(screen)
  expect({ code, asked }, screen.slice(-4000)).toEqual({ code: expected, asked: Object.keys(answers) })
  return screen.replaceAll(/\s+/g, ' ')
}

/** Running pods by the range of their address. Without those of Jobs, which come and go by the clock. */
async function countPods(): Promise<{ flannel: number; cilium: number }> {
  const { items } = JSON.parse(await onNode(lab, serverOf(lab), 'k3s kubectl get pods -A -o json'))
  const running = items
    .filter(({ metadata }) => !metadata.ownerReferences?.some(({ kind }) => kind === 'Job'))
    .filter(({ status }) => status.phase === 'Running')
  const within = (range: string) => running.filter(({ status }) => status.podIP?.startsWith(range)).length
  return { flannel: within('10.42.'), cilium: within('10.52.') }
}

test("the watch for secrets sees the arguments of a node's programs", async () => {
  for (const { name: node } of lab.nodes) await onNode(lab, node, 'touch /var/lib/canary-mark')
  watch = watchArguments(all())
  await onNode(lab, serverOf(lab), `echo ${decoy} >/tmp/decoy; logger ${decoy}`)
  // This one runs until it was seen, because a busy machine can keep the watch waiting.
  const waits = 'until [ -e /tmp/seen ]; do sleep 0.1; done'
  const waiting = onNode(lab, serverOf(lab), `sh -c '${waits}' ${decoy}`)
  await expect.poll(watch.seen, { interval: 1_000 }).toContain(`sh -c ${waits} ${decoy}`)
  await Promise.all([waiting, onNode(lab, serverOf(lab), 'touch /tmp/seen')])
})

test('a plan asks for the secrets, which it can do only at a terminal', async () => {
  await piped(2, 'migrate', 'plan')
  const facts = join(folder, 'facts.json')
  await migrate(0, `plan -o ${plan} --save-facts ${facts}`)
  expect(await piped(0, 'migrate', 'plan', '--facts', facts, '--diff', 'flags')).toContain('+flannel-backend: none')
})

test('a run fails with K3s stopped, is killed while pods move, and is resumed to its end', async () => {
  expect(await countPods()).toEqual({ flannel: 10, cilium: 0 })
  // A file where a folder is expected: the flags cannot be written on this server.
  await onNode(lab, serverOf(lab), 'touch /etc/rancher/k3s/config.yaml.d')
  expect(await migrate(1, `run ${plan} --yes`)).toContain('step: flags')
  await onNode(lab, serverOf(lab), 'rm /etc/rancher/k3s/config.yaml.d')

  await migrate(killed, 'resume --yes', 'task.afterApply:pods:2')
  expect(await piped(0, 'migrate', 'status')).toMatch(/resume\s+first\s+checks/)
  expect(await migrate(0, 'resume --yes')).toMatch(/resuming run.*the run is finished/)
  expect(await countPods()).toEqual({ flannel: 0, cilium: 10 })
})

test('afterwards the same pairs connect, and nothing is left to do', async () => {
  expect(await migrate(0, 'verify --verbose')).toContain('the tested connections that worked before still work')
  expect(await migrate(0, 'plan')).toContain('Nothing to do')
  await piped(0, 'migrate', 'report')
})

test('the secrets are only where they must be', async () => {
  const state = join(lab.stateDir, '.migrate')
  const looks = watch.stop()
  expect(screens.flatMap(held)).toEqual([])
  expect(watch.seen().filter((line) => !line.endsWith(decoy))).toEqual([])
  expect(looks).toBeGreaterThan(500)

  const found = [...filesUnder(state), plan].flatMap((file) => {
    const secrets = held(readFileSync(file, 'latin1'))
    const mode = (statSync(file).mode & 0o777).toString(8)
    return secrets.length === 0
      ? []
      : [`${mode} ${relative(state, file).replace(/^.*\/runs\/[^/]+\//, '')}: ${secrets.join(', ')}`]
  })
  process.stderr.write(`${found.join('\n')}\n`)
  // What the way back lives from, for the operator's eyes only: K3s' own files, and the token that opens the snapshot.
  expect(
    found.filter(
      (line) =>
        !/^600 backups\/\w+\/(snapshot\/(token|[\w-]+)|files\/etc\/rancher\/k3s\/config\.yaml|files\/etc\/systemd\/system\/k3s(-agent)?\.service(\.env)?): server token$/.test(
          line,
        ),
    ),
  ).toEqual([])
  expect(found.filter((line) => line.includes('snapshot/token'))).toHaveLength(1)

  for (const { name: node } of lab.nodes) {
    // The system's journal is read as text, besides being a file.
    const lines = (await leftOn(node)).split('\n').filter((line) => line !== '' && !/^\/var\/log\/journal\//.test(line))
    const decoys = [expect.stringMatching('^/tmp/decoy$'), expect.stringMatching(`: ${decoy}$`)]
    expect(lines, node).toEqual(node === serverOf(lab) ? decoys : [])
  }
})
