import { Command, Option } from 'commander'
import { InputError } from '../base/errors.ts'
import { printedJson } from '../base/visible.ts'
import { backendNames } from '../cluster/flannel/network.ts'
import { type FaultName, faults, parseFault } from '../lab/faults.ts'
import { requireRoot } from '../lab/host.ts'
import {
  breakNode,
  cable,
  down,
  find,
  type Lab,
  type LabOptions,
  type LabSummary,
  list,
  power,
  repairNode,
  runFromOperator,
  up,
} from '../lab/lab.ts'
import { defaultLabName } from '../lab/layout.ts'
import { scenarioNames, scenarios } from '../lab/scenarios/scenarios.ts'
import { chosenK3s, type K3sFlags, withLabOptions } from './lab-k3s.ts'
import { helpTable } from './options.ts'

const printLine = (line: string) => process.stderr.write(`${line}\n`)

/** `migrate lab ...`: a practice cluster of real nodes on this machine. */
export function labCommand(): Command {
  const lab = new Command('lab').hook('preAction', requireRoot)
  const ofOneLab = (name: string, does: string): Command =>
    lab.command(name).description(does).option('--name <lab>', 'name of the lab', defaultLabName)
  const jsonOption = () => new Option('--json', 'print JSON')

  const upCommand = ofOneLab('up', 'make a lab: nodes, K3s and pods').addOption(
    new Option('--scenario <name>', 'which pods the lab runs, and which network problem it has')
      .choices(scenarioNames)
      .default('healthy'),
  )
  withLabOptions(upCommand, {
    servers: '3; with --datastore sqlite: 1',
    agents: 'depends on the scenario, mostly 1',
    datastore: 'sqlite for one server with a real K3s, else etcd',
    iptables: 'depends on the scenario, mostly nft',
    host: 'plain',
    k3s: 'stable; with -i: like; in a clone of the project: the stand-in, which imitates K3s',
  })
    .addOption(new Option('--flannel-backend <name>', 'backend of flannel (default: vxlan)').choices(backendNames))
    .option('--dual-stack', 'give nodes, pods and Services IPv6 addresses too')
    .option('-i, --inventory <file>', "your cluster's inventory: for --k3s like, and for Cilium's version and chart")
    .addOption(jsonOption())
    .addHelpText('after', `\nScenarios:\n${scenarioTable()}`)
    .action(async ({ k3s, images, chart, mirror, json, ...rest }: UpFlags, self: Command) => {
      const { inventory } = self.optsWithGlobals<K3sFlags>()
      const chosen = await chosenK3s({ ...rest, k3s, images, chart, mirror, inventory })
      const made = await up({ ...rest, k3s: chosen, say: printLine })
      const { isDualStack, exec, run, ...described } = made
      process.stdout.write(json ? toJson(described) : nextSteps(made, scenarios[rest.scenario].summary))
    })

  lab
    .command('status')
    .description('list all labs on this machine, also incomplete ones')
    .addOption(jsonOption())
    .action((options: { json?: true }) => {
      const labs = list()
      process.stdout.write(options.json ? toJson(labs) : statusText(labs))
    })

  ofOneLab('shell', 'open a shell on this machine that can reach the nodes').action(
    async (options: { name: string }) => {
      const found = find(options.name)
      printLine(
        `This shell reaches the nodes of lab "${found.name}". MIGRATE_INVENTORY names its inventory. To leave: exit`,
      )
      process.exitCode = await runFromOperator(found, [
        'env',
        `MIGRATE_INVENTORY=${found.inventoryFile}`,
        process.env.SHELL ?? '/bin/sh',
      ])
    },
  )

  ofOneLab('exec', 'run one command that can reach the nodes, and return its exit code')
    .argument('<command...>', 'the command, after --')
    .action(async (argv: string[], options: { name: string }) => {
      const [program = '', ...args] = argv
      process.exitCode = await runFromOperator(find(options.name), [program, ...args])
    })

  ofOneLab('break', 'switch a node off or on, or give it a fault')
    .argument('<node>', 'such as s2')
    .argument('[what]', 'power-off, power-on, cut-off, or a fault as NAME or NAME=VALUE')
    .addOption(new Option('--mend <fault>', 'repair this fault').choices(['cut-off', ...Object.keys(faults)]))
    .addHelpText('after', `\nFaults:\n${faultTable()}`)
    .action(async (node: string, what: string | undefined, options: { name: string; mend?: Repairable }) => {
      printLine(await breakOrRepair(options.name, node, what, options.mend))
    })

  ofOneLab('down', 'remove a lab completely, also an incomplete one').action(async (options: { name: string }) => {
    await down(options.name)
    printLine(`Removed lab "${options.name}"`)
  })

  return lab
}

type UpFlags = Required<Pick<LabOptions, 'name' | 'scenario'>> &
  Pick<LabOptions, 'servers' | 'agents' | 'datastore' | 'iptables' | 'vm' | 'host' | 'flannelBackend' | 'dualStack'> &
  K3sFlags & { json?: true }

type Repairable = FaultName | 'cut-off'

async function breakOrRepair(
  lab: string,
  node: string,
  what: string | undefined,
  repair?: Repairable,
): Promise<string> {
  if ((what === undefined) === (repair === undefined)) {
    throw new InputError('name either a fault or --mend FAULT', { next: 'To see all faults: migrate lab break --help' })
  }
  if (repair !== undefined) {
    if (repair === 'cut-off') await cable(lab, node, 'in')
    else repairNode(lab, node, repair)
    return `${node}: the fault ${repair} is repaired`
  }
  if (what === 'power-off') {
    await power(lab, node, 'off')
    return `${node} is off. To switch it on: migrate lab break --name ${lab} ${node} power-on`
  }
  if (what === 'power-on') {
    await power(lab, node, 'on')
    return `${node} is on and answers over SSH`
  }
  if (what === 'cut-off') {
    await cable(lab, node, 'out')
    return `${node} is cut off. To reconnect it: migrate lab break --name ${lab} ${node} --mend cut-off`
  }
  const fault = parseFault(what ?? '')
  breakNode(lab, node, fault)
  return `${node}: ${faults[fault.name].does}. To repair it: migrate lab break --name ${lab} ${node} --mend ${fault.name}`
}

const scenarioTable = (): string => helpTable(Object.entries(scenarios).map(([name, { summary }]) => [name, summary]))

function faultTable(): string {
  const rows = [
    ['power-off', 'a power cut: all processes end at once. /run, interfaces and rules are lost, files stay'],
    ['power-on', 'power is back. K3s starts by itself'],
    ['cut-off', "the node's network cable is pulled: the node runs, but reaches nothing"],
    ...Object.entries(faults).map(([name, fault]) => [
      fault.value === '' ? name : `${name}=${fault.value}`,
      fault.does,
    ]),
  ]
  return helpTable(rows)
}

const toJson = (value: unknown) => printedJson(value, 2)

function nextSteps(lab: Lab, summary: string): string {
  const named = lab.name === defaultLabName ? '' : ` --name ${lab.name}`
  return [
    `Lab "${lab.name}" is ready: ${lab.nodes.map((node) => `${node.name} ${node.address}`).join(', ')}`,
    `Scenario ${lab.scenario}: ${summary}`,
    `Inventory: ${lab.inventoryFile}`,
    ...(lab.nodes.every(({ vm }) => vm !== undefined)
      ? []
      : ['Root on a node is root on this machine: run nothing there that you would not run here.']),
    '',
    'Next:',
    `  migrate lab exec${named} -- migrate plan -i ${lab.inventoryFile}    what a run would do`,
    `  migrate lab shell${named}    a shell that reaches the nodes`,
    `  migrate lab down${named}     remove the lab`,
    '',
  ].join('\n')
}

function statusText(labs: readonly LabSummary[]): string {
  if (labs.length === 0) return 'There is no lab on this machine. To make one: migrate lab up\n'
  return labs.map(labText).join('')
}

function labText(lab: LabSummary): string {
  const made = lab.createdAt === null ? 'at an unknown time' : lab.createdAt
  const state = lab.complete
    ? 'complete'
    : `still being made, or incomplete. To remove it: migrate lab down --name ${lab.name}`
  const nodes = lab.nodes.map((node) => {
    const vm = node.vm ? `  virtual machine, Linux ${node.vm.kernel}${node.vm.isEmulated ? ', emulated' : ''}` : ''
    const host = node.host ? `  ${node.host}` : ''
    const broken = node.faults.length > 0 ? `  faults: ${node.faults.join(', ')}` : ''
    return `  ${node.name.padEnd(4)} ${node.role.padEnd(6)} ${node.address}  ${node.pid === null ? 'off' : 'on'}${host}${vm}${broken}\n`
  })
  return `${lab.name}  ${lab.scenario ?? 'scenario unknown'}  made ${made}  ${state}\n${nodes.join('')}`
}
