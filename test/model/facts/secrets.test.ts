import { describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import {
  factsWithoutSecrets,
  messageWithoutSecrets,
  settingsWithoutSecrets,
  valuesWithoutSecrets,
  withSecrets,
} from '../../../src/model/facts/secrets.ts'

const mark = expect.stringMatching(/^\*{3} [0-9a-f]{6}$/)

/** Values of Cilium's chart with a secret in each place where one can be. */
const values = {
  tls: { ca: { cert: 'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0t', key: 'hunter2' } },
  azure: { clientSecret: 'hunter2', clientID: 'shown' },
  extraEnv: [
    { name: 'PASSWORD', value: 'hunter2' },
    { name: 'GREETING', value: 'hunter2' },
    { name: 'GOGC', value: '50' },
    { name: 'TOKEN', valueFrom: { secretKeyRef: { name: 'shown', key: 'shown' } } },
  ],
  extraArgs: ['--kvstore-opt=password=hunter2', '--my-token', 'hunter2', '--debug'],
  etcd: { endpoints: ['https://me:hunter2@example.org:2379'], pass: 123456 },
  clustermesh: { config: { clusters: [{ name: 'shown', tls: { key: 'hunter2' } }] } },
  podAnnotations: { note: 'hunter2', 'cni-migrate.io/stage': 'shown', 'prometheus.io/port': '9962' },
  extraObjects: [{ kind: 'Secret', stringData: { anything: 'hunter2' } }],
  unknown: { thing: 'Zm9vYmFyYmF6cXV4MTIzNA' },
}

describe('settings', () => {
  test('have marks in place of secrets, wherever these are', () => {
    const masked = settingsWithoutSecrets(values)
    expect(JSON.stringify(masked)).not.toMatch(/hunter2|123456|Zm9v|LS0t/)
    expect(masked).toMatchObject({
      tls: { ca: { key: mark } },
      azure: { clientSecret: mark, clientID: 'shown' },
      extraEnv: [{ value: mark }, { value: mark }, { value: '50' }, values.extraEnv[3]],
      extraArgs: [mark, '--my-token', mark, '--debug'],
      podAnnotations: { note: mark, 'cni-migrate.io/stage': 'shown', 'prometheus.io/port': '9962' },
    })
    expect(settingsWithoutSecrets(masked)).toEqual(masked)
  })

  test('keep what only looks like a secret', () => {
    const harmless = {
      tolerations: [{ key: 'node.cilium.io/agent-not-ready', operator: 'Exists' }],
      affinity: { podAntiAffinity: [{ topologyKey: 'kubernetes.io/hostname' }] },
      nodeSelector: { token: 'yes' },
      encryption: { enabled: false, ipsec: { secretName: 'cilium-ipsec-keys', keyFile: 'keys' } },
      image: { tag: 'v1.18.6', digest: `sha256:${'ab'.repeat(32)}` },
      tls: { secretsNamespace: { name: 'cilium-secrets' } },
    }
    expect(settingsWithoutSecrets(harmless)).toEqual(harmless)
  })

  test('another secret has another mark', () => {
    const of = (clientSecret: string) => settingsWithoutSecrets({ clientSecret }).clientSecret
    expect(of('a')).toBe(of('a'))
    expect(of('a')).not.toBe(of('b'))
  })
})

describe('a text with settings', () => {
  test('stays as it is without secrets, with its comments', () => {
    const text = '# as ever\nrouting:   {mode: tunnel}\n'
    expect(valuesWithoutSecrets(text)).toBe(text)
  })

  test('loses secrets in comments too', () => {
    expect(valuesWithoutSecrets('# password: hunter2\nroutingMode: tunnel\n')).toBe('routingMode: tunnel\n')
  })

  test('is secret as a whole if it cannot be read', () => {
    expect(parse(valuesWithoutSecrets('ca:\n\tkey: hunter2\n'))).toEqual(mark)
    for (const empty of ['', '{}', '# none']) expect(valuesWithoutSecrets(empty)).toBe(empty)
  })

  test.each([
    ['JSON', '{"name":"calico","etcd_password":"hunter2"}'],
    [
      'a unit',
      "[Service]\nEnvironment=DB_PASSWORD=hunter2\nExecStart=/k3s server \\\n\t'--my-token' \\\n\t'hunter2' \\\n",
    ],
    ['variables', 'A=b\nREGISTRY_TOKEN=hunter2\n'],
    ['a message', 'back-off pulling https://me:hunter2@example.org/image'],
  ])('can be %s', (_what, text) => {
    expect(factsWithoutSecrets(text)).not.toContain('hunter2')
  })
})

test('facts have labels, rules and images word for word', () => {
  // Checks read these.
  const read = { 'k3s.io/node-args': '["server","--debug"]', 'flannel.alpha.coreos.com/backend-type': 'vxlan' }
  const facts = {
    nodes: [{ labels: { token: 'a' }, annotations: { note: 'hunter2', ...read } }],
    netfilter: { rulesets: { nft: '-m comment --comment "token: a"' } },
    images: ['example.org/token:1'],
  }
  const masked = factsWithoutSecrets(facts)
  expect(masked.nodes[0]?.annotations.note).toBe('***')
  if (masked.nodes[0]) masked.nodes[0].annotations.note = 'hunter2'
  expect(masked).toEqual(facts)
})

describe('putting secrets back', () => {
  const masked = stringify(settingsWithoutSecrets({ ...values, routingMode: 'native' }))

  test('gives the real values, from whichever source has them', () => {
    const { tls, ...others } = values
    expect(parse(withSecrets(masked, [{ tls }, others]))).toEqual({ ...values, routingMode: 'native' })
  })

  test('refuses another secret than the one in the plan, and one from another place', () => {
    const rotated = { ...values, azure: { clientSecret: 'hunter3' } }
    expect(() => withSecrets(masked, [rotated])).toThrow('the secret azure.clientSecret is not the one')
    const text = stringify({ podAnnotations: { shown: settingsWithoutSecrets(values).azure.clientSecret } })
    expect(() => withSecrets(text, [values])).toThrow('podAnnotations.shown')
  })

  test('a message about them does not quote them', () => {
    const message = messageWithoutSecrets('cannot use "hunter2" as azure.clientSecret', stringify(values))
    expect(message).toBe('cannot use "***" as azure.clientSecret')
  })
})
