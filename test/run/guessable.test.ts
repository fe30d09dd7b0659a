import { expect, test } from 'vitest'
import { yamlText } from '../../src/base/yaml-text.ts'
import { factsWithoutSecrets, guessablePasswords } from '../../src/model/facts/secrets.ts'
import { refuseGuessableInstalled, refuseGuessableWritten } from '../../src/run/guessable.ts'
import { planNow } from '../../src/run/planning.ts'
import { wanting } from '../support/hosts.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const withPassword = (password: string) => ({
  azure: { clientSecret: password },
  etcd: { endpoints: [`https://me:${password}@etcd-0.internal.example.org:2379`] },
  extraArgs: [`--kvstore-opt=password=${password}`, '--api-token', password],
  extraEnv: [{ name: 'REGISTRY_PASSWORD', value: password }],
})
const keys = ['azure.clientSecret', 'etcd.endpoints.0', 'extraArgs.0', 'extraArgs.2', 'extraEnv.0.value']

test.each([
  ['hunter2', keys],
  ['1234', keys],
  ['correct-horse-battery-staple', keys],
  ['q8Zk3vNw1Lr7Xc5TbYh2', []],
  ['0f8fad5bd9cb469fa16570867728950e', []],
  ['0f8fad5b-d9cb-469f-a165-70867728950e', []],
])('which keys give %s away', (password, found) => {
  expect(guessablePasswords(withPassword(password))).toEqual(found)
})

test('names of Secrets, annotations and other variables are no passwords', () => {
  const values = {
    imagePullSecrets: [{ name: 'registry' }],
    hubble: { tls: { server: { existingSecret: 'hubble' } } },
    cni: { configMapKey: 'cni-config' },
    podAnnotations: { team: 'network' },
    extraEnv: [
      { name: 'GOGC', value: 'off' },
      { name: 'PASSWORD', valueFrom: { secretKeyRef: { name: 'mine', key: 'password' } } },
    ],
  }
  expect(guessablePasswords(values)).toEqual([])
})

const proxied = (password: string) => ({
  extraEnv: [{ name: 'HTTP_PROXY', value: `http://me:${password}@proxy:3128` }],
})
const name = 'password-guessable:extraEnv.0.value'
const refusal = { exitCode: 3, context: { next: expect.stringContaining(`"${name}"`) } }

test('no plan is made of values with such a password, until it is random or accepted', async () => {
  const inFile = (password: string) => wanting(proxied(password), someFacts()).inventory
  const inInventory = wanting(null, someFacts(), { values: proxied('hunter2') }).inventory
  // It has no nodes, so a test that fails reaches nobody.
  for (const inventory of [inFile('hunter2'), inInventory])
    await expect(planNow({ ...inventory, nodes: [] }, {}, {})).rejects.toMatchObject(refusal)
  expect(() => refuseGuessableWritten(inFile('q8Zk3vNw1Lr7Xc5TbYh2'))).not.toThrow()
  expect(() => refuseGuessableWritten({ ...inInventory, accept: [name] })).not.toThrow()
})

test('nor of installed values with one', async () => {
  const values = yamlText(proxied('hunter2'))
  const kube = {
    get: async ({ kind }) => (kind === 'HelmChart' ? { metadata: {}, spec: { valuesContent: values } } : null),
    list: async () => [],
  }
  const facts = { ...someFacts(), installation: factsWithoutSecrets({ declared: { values } }) }
  await expect(refuseGuessableInstalled(facts, someInventory, kube)).rejects.toMatchObject(refusal)
  await refuseGuessableInstalled(facts, { ...someInventory, accept: [name] }, kube)
})
