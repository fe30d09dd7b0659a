/** What the plan says of the Gateway API's CRDs, against what Cilium's operator does with them. No agent of Cilium runs. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { exitCodes } from '../../src/base/errors.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import { mergeValues } from '../../src/cluster/values/values.ts'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { ciliumByHand } from './support/cilium-by-hand.ts'
import { operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'

const { REAL_GATEWAY_API } = process.env
const name = 'real-gateway-api'
const values = { kubeProxyReplacement: true, gatewayAPI: { enabled: true } }
const releases = { fitting: 'v1.4.1', old: 'v1.0.0', new: 'v1.5.1' }
const eachSecond = { interval: 1_000 }

let lab: Lab
const planned = new Map<string, { code: number; findings: object[] }>()

const create = (...items: object[]) =>
  kubectl(lab, `create -f - <<'END'\n${JSON.stringify({ apiVersion: 'v1', kind: 'List', items })}\nEND`)

/** Without the release's admission policy, which would refuse an older one afterwards. */
async function useCrds(release: string): Promise<void> {
  const there = (await kubectl(lab, 'get crds -o name'))
    .split('\n')
    .filter((one) => one.includes('.gateway.networking.'))
  if (there.length > 0) await kubectl(lab, `delete ${there.join(' ')}`)
  const crds = parseAllDocuments(readFileSync(join(REAL_GATEWAY_API ?? '', `${release}-standard.yaml`), 'utf8'))
    .map((document) => document.toJS())
    .filter((object) => object?.kind === 'CustomResourceDefinition')
  await create(...crds)
  await kubectl(lab, `wait --for=condition=Established ${crds.map(({ metadata }) => `crd/${metadata.name}`).join(' ')}`)
}

async function askPlans(): Promise<void> {
  const operator = await operatorOf(lab)
  writeFileSync(join(operator.home, 'values.yaml'), yamlText(values))
  await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml' })
  for (const release of Object.values(releases)) {
    await useCrds(release)
    const { code, stdout, said } = await operator.migrate(['plan', '--json'])
    const { findings } = JSON.parse(stdout)
    if (findings === undefined) throw new Error(said)
    planned.set(release, {
      code,
      findings: findings.filter(({ id, level }) => id === 'gateway-crds' || level === 'blocks'),
    })
  }
}

/** Flannel stays. The operator uses its node's network. */
async function installOperator(): Promise<void> {
  const alone = {
    nodeSelector: { 'no-such': 'node' },
    envoy: { enabled: false },
    gatewayAPI: { gatewayClass: { create: 'false' } },
    operator: { replicas: 1, unmanagedPodWatcher: { restart: false } },
  }
  const ofLab = parse(readFileSync(lab.inventoryFile, 'utf8')).cilium.values
  await create(ciliumByHand(lab, mergeValues(mergeValues(ofLab, values), alone)))
  await kubectl(lab, '-n kube-system wait --for=create deployment/cilium-operator --timeout=300s')
}

const operatorPods = async () =>
  JSON.parse(await kubectl(lab, '-n kube-system get pods -l io.cilium/app=operator -o json')).items
const container = async () => (await operatorPods())[0]?.status.containerStatuses?.[0]
const log = () => kubectl(lab, '-n kube-system logs -l io.cilium/app=operator --tail=-1')
const gatewayServices = () => kubectl(lab, '-n empty get services -l io.cilium.gateway/owning-gateway -o name')

/** The operator looks at the CRDs only when it starts. It then finds a gateway to serve. */
async function startOperatorWith(release: string): Promise<void> {
  const scale = (replicas: number) =>
    kubectl(lab, `-n kube-system scale deployment cilium-operator --replicas=${replicas}`)
  await scale(0)
  await expect.poll(operatorPods, eachSecond).toEqual([])
  await useCrds(release)
  await kubectl(lab, '-n empty delete services --all')
  const apiVersion = 'gateway.networking.k8s.io/v1'
  await create(
    {
      apiVersion,
      kind: 'GatewayClass',
      metadata: { name: 'cilium' },
      spec: { controllerName: 'io.cilium/gateway-controller' },
    },
    {
      apiVersion,
      kind: 'Gateway',
      metadata: { namespace: 'empty', name: 'door' },
      spec: { gatewayClassName: 'cilium', listeners: [{ name: 'http', protocol: 'HTTP', port: 80 }] },
    },
  )
  await scale(1)
}

const blockedBy = (words: RegExp) => ({
  code: exitCodes.blocked,
  findings: [expect.objectContaining({ id: 'gateway-crds', level: 'blocks', detail: expect.stringMatching(words) })],
})

describe.skipIf(REAL_GATEWAY_API === undefined)("Cilium's operator with gatewayAPI", { timeout: 240_000 }, () => {
  beforeAll(async () => {
    const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
    lab = await freshLab({ name, servers: 1, agents: 1, disabled: components, twin, say: console.log })
    await askPlans()
    await installOperator()
  })
  afterAll(() => takeDown(name))

  test('starts a gateway with CRDs that the plan accepts', async () => {
    expect.soft(planned.get(releases.fitting)).toEqual({
      code: exitCodes.done,
      findings: [expect.objectContaining({ id: 'gateway-crds', level: 'fine' })],
    })
    await startOperatorWith(releases.fitting)
    await expect.poll(gatewayServices, eachSecond).toContain('cilium-gateway-door')
    await expect.poll(container, eachSecond).toMatchObject({ ready: true, restartCount: 0 })
  })

  test('starts no gateway if a CRD is missing, as the plan says', async () => {
    expect.soft(planned.get(releases.old)).toEqual(blockedBy(/would start no gateway.*grpcroutes/))
    await startOperatorWith(releases.old)
    await expect.poll(container, eachSecond).toMatchObject({ ready: true, restartCount: 0 })
    await expect.poll(log, eachSecond).toContain('Leading the operator HA deployment')
    expect(await log()).toMatch(/Required GatewayAPI resources are not found.*grpcroutes/)
    expect(await gatewayServices()).toBe('')
  })

  test('crashes if a CRD lists a version that it does not serve, as the plan says', async () => {
    expect.soft(planned.get(releases.new)).toEqual(blockedBy(/would crash.*v1alpha2 of tlsroutes/))
    await startOperatorWith(releases.new)
    await expect.poll(async () => (await container())?.restartCount, eachSecond).toBeGreaterThan(0)
    await expect.poll(log, eachSecond).toMatch(/failed to setup field indexer.*TLSRoute/)
    expect(await gatewayServices()).toBe('')
  })
})
