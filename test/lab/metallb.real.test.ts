import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { components } from '../../src/lab/components.ts'
import { find, type Lab, list, up } from '../../src/lab/lab.ts'
import { longestGapMs } from './support/default-k3s/gaps.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { accept } from './support/edit-inventory.ts'
import { realK3s, takeDown } from './support/fresh-lab.ts'
import { addressesOf, doors, installMetalLb, startWithCilium, withoutNetwork } from './support/metallb/site.ts'
import { seenFromOutside, urlGapsDuring } from './support/outside-client.ts'

// REAL_METALLB is MetalLB's metallb-native.yaml, REAL_METALLB_IMAGES the archives of its two images, with colons between.
// REAL_LAB names a lab that stays afterwards, and is used again if it is there.
const { REAL_LAB, REAL_METALLB, REAL_METALLB_IMAGES = '' } = process.env
const name = REAL_LAB ?? 'real-metallb'
const longestMs = 3_000
const addresses = doors.map(({ address }) => address)
let lab: Lab
let operator: Operator

/** Those of a Cilium that has replaced kube-proxy. */
function valuesBefore(): object {
  const own = parse(readFileSync(lab.inventoryFile, 'utf8')).cilium.values
  return {
    ...own,
    operator: { ...own.operator, replicas: 1 },
    ipam: { mode: 'kubernetes' },
    tunnelPort: 8473,
    kubeProxyReplacement: true,
    k8sServiceHost: '127.0.0.1',
    k8sServicePort: 6444,
    hubble: { enabled: false },
    envoy: { enabled: false },
    l7Proxy: false,
  }
}

/** What a client on the same network sees: with HTTP as any does, and with ARP as one does that knows no MAC address. */
async function expectKept(what: string, work: () => Promise<unknown>): Promise<void> {
  const urls = doors.map(({ address, port }) => `http://${address}:${port}/`)
  const [, device = ''] =
    / dev (\S+)/.exec((await lab.run(['ip', 'route', 'get', lab.nodes[0]?.address ?? ''])).stdout) ?? []
  const asking = [
    'python3',
    fileURLToPath(new URL('./support/metallb/ask-arp.py', import.meta.url)),
    device,
    ...new Set(addresses),
  ]
  let httpMs: number[] = []
  const asked = await seenFromOutside<Record<string, { atMs: number; answers: number }[]>>(lab, asking, async () => {
    httpMs = await urlGapsDuring(lab, urls, work)
  })
  const requests = Object.values(asked)
  const arpMs = requests.map((some) =>
    longestGapMs(some.map(({ atMs, answers }) => ({ atMs, isAnswered: answers > 0 }))),
  )
  const twice = requests.flat().filter(({ answers }) => answers > 1).length
  console.log(
    `${what}: longest gaps ${httpMs} ms with HTTP, ${arpMs} ms with ARP; ${twice} of ${requests.flat().length} requests answered twice`,
  )
  expect.soft(Math.max(...httpMs, ...arpMs)).toBeLessThanOrEqual(longestMs)
  expect.soft(twice).toBe(0)
  expect(await addressesOf(lab)).toEqual(addresses)
}

const metalLbPods = async () => (await kubectl(lab, '-n metallb-system get pods -o name')).split('\n').filter(Boolean)
const settings = () =>
  kubectl(
    lab,
    "get l2advertisements,ipaddresspools,daemonsets,deployments -n metallb-system -o 'jsonpath={.items[*].spec}'",
  )

describe.skipIf(REAL_METALLB === undefined)('from MetalLB to Cilium', () => {
  let before: string

  beforeAll(async () => {
    const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
    if (isThere) lab = find(name)
    else {
      await takeDown(name)
      const k3s = await realK3s()
      const archives = [...k3s.archives, ...REAL_METALLB_IMAGES.split(':')]
      const shape = { servers: 1, agents: 1, disabled: components, twin: withoutNetwork, cluster: false }
      lab = await up({ name, ...shape, k3s: { ...k3s, archives } })
      await startWithCilium(lab, valuesBefore())
    }
    operator = await operatorOf(lab)
    if (!operator.hasInventory()) {
      await installMetalLb(lab, REAL_METALLB ?? '')
      await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml' })
      accept(operator, 'addresses-need-api')
    }
    const values = { ...valuesBefore(), l2announcements: { enabled: true } }
    writeFileSync(join(operator.home, 'values.yaml'), stringify(values))
    before = await settings()
  })
  afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

  test('Services keep their addresses, also when the run is killed and resumed', async () => {
    await expectKept('to Cilium', async () => {
      await operator.killedAt('task.afterApply:addresses-announced', 'run', '--yes')
      await operator.killedAt('task.afterApply:address-pools', 'resume', '--yes')
      await operator.must('resume', '--yes')
    })
    expect(await metalLbPods()).toEqual([])
    expect(await operator.must('plan')).toMatch(/Nothing to do/)
  })

  test('a new Service gets an address of the pool for everyone, and clients reach it', async () => {
    await kubectl(lab, '-n web expose deployment shop --name later --type LoadBalancer --port 80 --target-port 8080')
    const curl = ['curl', '--silent', '--noproxy', '*', '--max-time', '2', 'http://192.168.77.240/'] as const
    await expect.poll(async () => (await lab.run(curl)).stdout, { interval: 1_000 }).toBe('shop\n')
    await kubectl(lab, '-n web delete service later')
  })

  test('a rollback gives them back to MetalLB', async () => {
    await expectKept('back to MetalLB', () => operator.must('rollback', '--yes'))
    expect(await metalLbPods()).toHaveLength(3)
    expect(await settings()).toBe(before)
    expect(await kubectl(lab, 'get ciliumloadbalancerippools,ciliuml2announcementpolicies -o name')).toBe('')
    expect(await kubectl(lab, '-n web get services -o yaml')).not.toMatch(/cni-migrate\.io|lbipam\.cilium\.io/)
  })
})
