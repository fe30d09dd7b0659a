/** A saved plan with hidden Helm values. The script that gives the key runs here, on a folder that stands for K3s' own. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeEach, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { UnreachableError } from '../../src/access/ssh/errors.ts'
import { readSeals } from '../../src/changes/release/seals.ts'
import { parseFacts } from '../../src/collect/schema.ts'
import { valuesWithoutSecrets } from '../../src/model/facts/secrets.ts'
import { admit } from '../../src/run/jobs.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const folder = mkdtempSync(join(tmpdir(), 'seals-'))
afterAll(() => rmSync(folder, { recursive: true }))
mkdirSync(join(folder, 'server/tls'), { recursive: true })
const setCaKey = (text: string) => writeFileSync(join(folder, 'server/tls/server-ca.key'), text)

let [installed, down]: [object, string[]] = [{}, []]
beforeEach(() => {
  setCaKey('one')
  installed = { podAnnotations: { own: 'installed-s3cret' } }
  down = []
})

const cluster = {
  nodes: {
    get: (name: string) => ({
      name,
      async run({ argv: [program, ...args], stdin }) {
        if (down.includes(name)) throw new UnreachableError(`${name} is down`)
        const { status, stdout, stderr } = spawnSync(program, args, { input: stdin, encoding: 'utf8' })
        return { kind: 'exited', code: status, stdout, stderr }
      },
    }),
  },
  kube: {
    get: async () => ({
      metadata: { name: 'cilium', namespace: 'kube-system' },
      spec: { version: '1.19.6', valuesContent: stringify(installed) },
    }),
  },
  async [Symbol.asyncDispose]() {},
}

const inventoryWith = (inInventory = 'a-s3cret', inFile = ['--own=b-s3cret', '--own=c-s3cret']) => ({
  ...someInventory,
  cilium: {
    ...someInventory.cilium,
    values: { extraConfig: { own: inInventory } },
    wanted: { values: { extraArgs: inFile } },
  },
})

const change = { after: { version: '1.19.6', chart: { repo: 'https://helm.cilium.io' } } }
const plan = { id: 'p', findings: [], steps: [{ stepId: 'values', tasks: [{ change }] }] }

async function savedFacts() {
  const facts = someFacts()
  for (const { k3s } of Object.values(facts.nodes)) k3s.flags['data-dir'] = { value: folder, from: 'default' }
  const values = valuesWithoutSecrets(stringify(installed))
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.19.6', values }
  const seals = await readSeals(cluster, inventoryWith(), facts)
  return parseFacts(JSON.parse(JSON.stringify({ ...facts, seals })), 'plan.json', '')
}
const run = (inventory, facts) => admit(inventory, {}, { plan, facts }, 'plan.json', undefined, () => cluster)

test('it runs with the values that it was made with, also if the first server is down', async () => {
  const facts = await savedFacts()
  down = ['s1']
  expect(await run(inventoryWith(), facts)).toEqual([])
})

test.each([
  ['extraConfig.own', inventoryWith('other')],
  ['extraArgs', inventoryWith(undefined, ['--own=c-s3cret', '--own=b-s3cret'])],
])('it is refused after an edit of %s', async (place, edited) => {
  await expect(run(edited, await savedFacts())).rejects.toThrow(new RegExp(`its values file .*: ${place}\\. Nothing`))
})

test('it is refused after an edit of the release', async () => {
  const facts = await savedFacts()
  installed = { podAnnotations: { own: 'other' } }
  await expect(run(inventoryWith(), facts)).rejects.toThrow(/in Cilium's release .*: podAnnotations\.own\./)
})

test('it is refused without its seals, and if no server gives the key', async () => {
  const { seals, ...unsealed } = await savedFacts()
  await expect(run(inventoryWith(), unsealed)).rejects.toThrow('has no seals')
  setCaKey('')
  await expect(run(inventoryWith(), { ...unsealed, seals })).rejects.toThrow('server-ca.key is missing')
})

test("no seal can be made without the CA's key", async () => {
  const sealsNow = async () => Object.values((await savedFacts()).seals).flatMap(Object.values)
  const one = await sealsNow()
  setCaKey('other')
  expect(new Set([...one, ...(await sealsNow())]).size).toBe(6)
})
