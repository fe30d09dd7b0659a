/**
 * Measures the five steps that move K3s off flannel (stop it, delete links and rules, set flags, start it) on a practice cluster of
 * three servers, beside Ansible and a script over ssh (docs/measurements.md). Installs Ansible if it is missing. Run it as root on
 * Debian 12: npm run bench:five-steps
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mustRun } from '../src/base/program.ts'
import { journalFile, readJournal } from '../src/engine/journal.ts'
import { installMissing, waitUntil } from '../src/lab/host.ts'
import type { Lab } from '../src/lab/lab.ts'
import { onNode } from '../test/lab/support/lab-access.ts'
import { migrateUntil, mustMigrate } from '../test/lab/support/migrate.ts'
import { journalFile as newestJournal } from '../test/lab/support/migrate-while.ts'
import { everyNodeReady } from '../test/lab/support/nodes-ready.ts'
import { onFreshLab, say, sshConfig } from './support/bench-lab.ts'
import { sideBySide } from './support/side-by-side.ts'

const byHand = join(import.meta.dirname, 'support/by-hand')

const onEveryNode = (lab: Lab, script: string) => Promise.all(lab.nodes.map(({ name }) => onNode(lab, name, script)))

/** Ansible needs Python on the nodes. They have the same Debian as this machine. */
async function installPython(lab: Lab): Promise<void> {
  for (const { pid } of lab.nodes) {
    const root = `/proc/${pid}/root/usr`
    await mustRun(['sh', '-c', `cp -a /usr/bin/python3* ${root}/bin && cp -a /usr/lib/python3* ${root}/lib`])
  }
}

/** In the newest run: from the first server that was stopped until K3s was started on all of them. Says how long each step took. */
async function fiveStepsMs(lab: Lab): Promise<number> {
  const records = await readJournal(journalFile(newestJournal(lab) ?? ''))
  const timeOf = (kind: string, id: string) =>
    Date.parse(records.find((record) => record.kind === kind && Object.values(record).includes(id))?.time ?? '')
  const startMs = timeOf('phase-started', 'stop')
  const steps = records.flatMap((one) =>
    one.kind === 'checkpoint' && Date.parse(one.time) >= startMs ? [one.stepId] : [],
  )
  say(steps.map((id) => `${id} ${timeOf('checkpoint', id) - timeOf('step-started', id)} ms`).join(' · '))
  return timeOf('checkpoint', 'start-servers') - startMs
}

await installMissing([['ansible-core', '/usr/bin/ansible-playbook']], 'it is measured beside migrate', say)
await onFreshLab({ servers: 3, agents: 0 }, async (lab) => {
  await installPython(lab)
  const [config, hosts] = [sshConfig(lab), `${lab.stateDir}/hosts`]
  const addresses = lab.nodes.map(({ address }) => address)
  writeFileSync(hosts, `${addresses.join('\n')}\n`)
  const env = { ANSIBLE_SSH_ARGS: `-F ${config}`, ANSIBLE_PYTHON_INTERPRETER: '/usr/bin/python3' }

  let goBack = async () => {}
  const prepare = async () => {
    await goBack()
    await everyNodeReady(lab, 's1')
    // K3s makes cni0 for the next new pod only.
    const ready =
      'ip link show cni0 >/dev/null 2>&1 || ip link add cni0 type bridge; ip link show flannel.1 >/dev/null 2>&1 && iptables-save | grep -c KUBE-POD-FW; :'
    await waitUntil({ waitingFor: () => 'flannel and kube-router', timeoutMs: 120_000, everyMs: 500 }, async () =>
      (await onEveryNode(lab, ready)).every((count) => Number(count) > 0) ? true : undefined,
    )
  }
  const way = (argv: readonly [string, ...string[]]) => async () => {
    goBack = async () =>
      void (await onEveryNode(lab, 'rm /etc/rancher/k3s/config.yaml.d/cilium.yaml; systemctl restart k3s'))
    const { code, stdout, stderr } = await lab.run(argv, { env })
    if (code !== 0) throw new Error(`${argv.join(' ')} exited with ${code}: ${stdout.slice(-2_000)}${stderr}`)
  }
  const migrate = async () => {
    goBack = async () => void (await mustMigrate(lab, 'rollback', '--yes'))
    await migrateUntil(lab, 'step.afterCheckpoint:start-servers', 'run', '--order', 'flannel-first', '--yes')
    return fiveStepsMs(lab)
  }
  const script = way(['sh', `${byHand}/five-steps.sh`, config, ...addresses])
  const ansible = way(['ansible-playbook', '-i', hosts, `${byHand}/five-steps.yml`])
  await sideBySide(
    'five steps on three servers',
    { name: 'migrate', prepare, run: migrate },
    [
      { name: 'script, one connection a node', prepare, run: script },
      { name: 'Ansible', prepare, run: ansible, most: 0.8 },
    ],
    { times: 3 },
  )
})
