/** Cilium's own judges: `cilium status` and `cilium connectivity test`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../test/lab/support/default-k3s/ways.ts'
import { onNode, serverOf } from '../../test/lab/support/lab-access.ts'
import { stepsOf } from '../in-place/steps.ts'
import { asOwner, inAgent } from './clients.ts'
import { filterFlags, judgeConnectivity, judgeLeaseErrors, whileApiIsDown } from './connectivity.ts'
import type { Judged, PlannedPart } from './report.ts'

const imageNames = {
  'curl-image': /[^"]+\/alpine-curl:[^"]+/,
  'json-mock-image': /[^"]+\/json-mock:[^"]+/,
  'dns-test-server-image': /[^"]+\/coredns\/coredns:[^"]+/,
  'echo-image': /[^"]+\/echo-[\w-]+:[^"]+/,
}

/** The nodes reach no registry, and an archive need not have the digest that the program asks for. */
async function imageFlags(lab: Lab): Promise<string[]> {
  const listed = await onNode(lab, serverOf(lab), 'k3s crictl --timeout=60s images -o json')
  return Object.entries(imageNames).map(([flag, name]) => {
    const image = name.exec(listed)?.[0]
    if (image === undefined) throw new Error(`no archive has the ${flag} of cilium connectivity test`)
    return `--${flag}=${image}`
  })
}

/** What the agent logs where the lab lacks something. Each line is excused only if its script fails on a node. */
const lacks = {
  'failed to create a probe GENEVE device': 'unshare -n ip link add probe type geneve external',
  'failed to retrieve Envoy version': inAgent('cilium-envoy --version'),
}

async function leaseErrors(lab: Lab, operator: Operator): Promise<Judged> {
  const log = await kubectl(lab, '-n kube-system logs -l io.cilium/app=operator --timestamps --tail=-1')
  const restarts = stepsOf(operator, 0).filter(({ id }) => id === 'commit-servers' || id === 'commit-agents')
  return judgeLeaseErrors(log, restarts)
}

async function excusedLines(lab: Lab): Promise<string[]> {
  const tried = Object.entries(lacks).map(async ([line, script]) =>
    (await lab.exec(serverOf(lab), ['sh', '-c', script])).code === 0 ? [] : line,
  )
  return [whileApiIsDown, ...(await Promise.all(tried)).flat()]
}

/** Most of the test's time goes into waiting for packets that a policy drops. Each namespace costs six pods. */
const concurrency = '--test-concurrency=3'

/** @throws at once if an image is missing */
export async function ciliumToolsPart(lab: Lab, operator: Operator, program: string): Promise<PlannedPart> {
  const images = await imageFlags(lab)
  async function cilium(...args: string[]): Promise<{ code: number; said: string }> {
    const { code, stdout, stderr } = await asOwner(lab, operator, [program, ...args])
    writeFileSync(join(operator.home, 'cilium.log'), `$ cilium ${args.join(' ')}\n${stdout}${stderr}`, { flag: 'a' })
    return { code, said: `${stdout}${stderr}` }
  }
  async function succeeds(...args: string[]): Promise<Judged> {
    const { code, said } = await cilium(...args)
    return { problems: code === 0 ? [] : [`cilium ${args.join(' ')} ended with ${code}:\n${said.slice(-3_000)}`] }
  }
  async function connectivity(): Promise<Judged> {
    // One test reads the drops since the agent's first start, and the matrix has sent what Cilium is known to drop.
    for (const { name } of lab.nodes) await onNode(lab, name, inAgent('cilium-dbg bpf metrics flush'))
    const excused = await excusedLines(lab)
    const exceptions = excused.map((line) => `--log-check-extra-exceptions=${line}`)
    const flags = [...images, ...filterFlags, ...exceptions, concurrency, '--hubble=false', '--timeout=40m']
    // Only with --verbose does it name the scenarios that it skips.
    return judgeConnectivity(await cilium('connectivity', 'test', '--verbose', ...flags), excused)
  }
  return {
    id: 'cilium-tools',
    title: 'cilium status and cilium connectivity test',
    stages: ['move'],
    checks: [
      () => succeeds('status', '--wait', '--wait-duration=2m', '--interactive=false'),
      connectivity,
      () => leaseErrors(lab, operator),
      () => succeeds('connectivity', 'test', '--cleanup', concurrency),
    ],
  }
}
