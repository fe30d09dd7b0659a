import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { multicastGroup } from '../../../../bench/in-place/paths.ts'
import { ports as probePorts } from '../../../../bench/in-place/workload.ts'
import { groupOf, ports, services } from '../../../../bench/matrix/workload.ts'
import { type Ended, mustRun } from '../../../../src/base/program.ts'
import { commandLine } from '../../../../src/base/quote.ts'
import type { Values } from '../../../../src/cluster/values/paths.ts'
import { mergeValues } from '../../../../src/cluster/values/values.ts'
import { application } from '../../../../src/lab/application.ts'
import type { Lab } from '../../../../src/lab/lab.ts'
import { editInventory } from '../edit-inventory.ts'

/** The benches send what Cilium is known to drop, and judge that themselves. */
const lossesOfBenches = [
  `* -> ${multicastGroup}:${probePorts.group}/udp`,
  `* -> ${groupOf()}:${ports.direct}/udp`,
  `* -> ${groupOf(true)}:${ports.direct}/udp6`,
  ...['nodes/icmp', 'nodes/icmp6', '192.168.77.0/24/icmp', 'fd00:77::/48/icmp6'].map((server) => `* -> ${server}`),
  ...['open', 'guarded', 'closed', 'sticky', 'sticky-far'].flatMap((server) =>
    ['', '6'].flatMap((family) => [
      `* -> matrix/${server}/icmp${family}`,
      ...[...Object.values(ports), ...services.map(({ targetPort }) => targetPort)].flatMap((port) =>
        ['tcp', 'udp'].map((protocol) => `* -> matrix/${server}:${port}/${protocol}${family}`),
      ),
    ]),
  ),
]

/** The matrix has every kind of Service, to compare what Cilium changes with what the plan has said. */
const harmsToMatrix = services.flatMap(({ name }) =>
  [
    'local-address',
    'external-ip',
    'outside-clients',
    'service-opens',
    'clients-hidden',
    'large-datagrams',
    'node-port-callers',
  ].map((harm) => `${harm}:matrix/${name}`),
)

/** A person with a folder for the cluster, whose `ssh` reaches the nodes. The lab's inventory is not theirs. */
export async function operatorOf(lab: Lab, program = application().commandLine) {
  const home = join(lab.stateDir, 'home-cluster')
  const bin = join(home, 'bin')
  const inventoryFile = join(home, 'inventory.yaml')
  mkdirSync(bin, { recursive: true })
  // ssh ignores $HOME, and root's own configuration is not ours to change.
  const sshConfig = join(home, 'ssh_config')
  writeFileSync(sshConfig, `IdentityFile ${lab.stateDir}/id_ed25519\nUserKnownHostsFile ${lab.stateDir}/known_hosts\n`)
  const ssh = commandLine([(await mustRun(['sh', '-c', 'command -v ssh'])).trim(), '-F', sshConfig])
  writeFileSync(join(bin, 'ssh'), `#!/bin/sh\nexec ${ssh} "$@"\n`, { mode: 0o755 })
  const { cilium } = parse(readFileSync(lab.inventoryFile, 'utf8'))

  const pidFile = join(home, 'pid')
  let running: Promise<Ended> | undefined

  /** Its output is also added to migrate.log. `killAt`: the fault point that kills it. */
  async function migrate(args: readonly string[], killAt?: string): Promise<Ended & { said: string }> {
    const env = { PATH: `${bin}:${process.env.PATH}`, MIGRATE_INVENTORY: inventoryFile, MIGRATE_FAULT_POINT: killAt }
    const notingPid = ['sh', '-c', 'echo $$ >"$0"; exec "$@"', pidFile] as const
    running = lab.run([...notingPid, process.execPath, program, ...args], { env })
    const ended = await running
    rmSync(pidFile, { force: true })
    const said = `$ migrate ${args.join(' ')}\n${ended.stdout}${ended.stderr}`
    writeFileSync(join(home, 'migrate.log'), said, { flag: 'a' })
    return { ...ended, said }
  }

  async function ends(code: number, args: readonly string[], killAt?: string): Promise<string> {
    const ended = await migrate(args, killAt)
    if (ended.code === code) return ended.said
    throw new Error(`migrate ${args.join(' ')} ended with ${ended.code}, not ${code}:\n${ended.said.slice(-6_000)}`)
  }

  return {
    home,
    inventoryFile,
    ciliumVersion: String(cilium.version),
    migrate,
    ends,
    must: (...args: string[]) => ends(0, args),
    killedAt: (point: string, ...args: string[]) => ends(128 + 9, args, point),
    /** The command that is running, as when its machine is lost. */
    async kill(): Promise<void> {
      process.kill(Number(readFileSync(pidFile, 'utf8')), 'SIGKILL')
      await running
    },
    /** Then chooses the Cilium whose chart and images the lab has. */
    async init({ values = {}, ...settings }: { values?: Values; [key: string]: unknown } = {}): Promise<void> {
      await ends(0, ['init', lab.nodes[0]?.address ?? ''])
      const chart = { path: join(lab.stateDir, cilium.chart.path) }
      editInventory({ inventoryFile }, (inventory) => {
        inventory.set('cilium', { ...cilium, chart, values: mergeValues(cilium.values ?? {}, values), ...settings })
        inventory.set('flows', { accept: lossesOfBenches })
        inventory.set('accept', harmsToMatrix)
      })
    },
    hasInventory: () => existsSync(inventoryFile),
    /** The folder of the newest run. undefined: there is none. */
    newestRun(): string | undefined {
      const runs = join(home, '.migrate', 'home-cluster', 'runs')
      const newest = existsSync(runs) ? readdirSync(runs).sort().at(-1) : undefined
      return newest === undefined ? undefined : join(runs, newest)
    },
  }
}
export type Operator = Awaited<ReturnType<typeof operatorOf>>
