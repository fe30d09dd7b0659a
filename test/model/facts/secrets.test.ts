import { describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { maskKnownPatterns } from '../../../src/access/ssh/secrets.ts'
import { inventoryDigests } from '../../../src/inventory/digest.ts'
import { Marks } from '../../../src/inventory/marks.ts'
import {
  factsWithoutSecrets,
  marksOf,
  messageWithoutSecrets,
  valuesWithoutSecrets,
  withSecrets,
} from '../../../src/model/facts/secrets.ts'
import { withSpellingsOf } from '../../../src/run/earlier-releases/spellings.ts'
import { someInventory } from '../../support/some-facts.ts'

const [yours, installed] = ['*** (yours)', '*** (installed)']

/** Values of Cilium's chart with a secret in each place where one can be. */
const values = {
  tls: { ca: { cert: 'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0t', key: 'hunter2' } },
  azure: { clientSecret: 'hunter2', clientID: 'hunter2' },
  extraEnv: [
    { name: 'PASSWORD', value: 'hunter2' },
    { name: 'GREETING', value: 'hunter2' },
    { name: 'CILIUM_IPAM', value: 'kubernetes' },
    { name: 'TOKEN', valueFrom: { secretKeyRef: { name: 'shown', key: 'shown' } } },
  ],
  extraArgs: ['--kvstore-opt=password=hunter2', '--my-token', 'hunter2', '--debug'],
  etcd: { endpoints: ['https://me:hunter2@example.org:2379'], pass: 123456 },
  clustermesh: { config: { clusters: [{ name: 'shown', tls: { key: 'hunter2' } }] } },
  podAnnotations: { note: 'hunter2', 'cni-migrate.io/stage': 'shown', 'prometheus.io/port': '9962' },
  extraObjects: [{ kind: 'Secret', stringData: { anything: 'hunter2' } }],
  unknown: { thing: 'Zm9vYmFyYmF6cXV4MTIzNA' },
}

const marks = new Marks([values])

describe('Helm values', () => {
  test('keep all their keys, and only the values that are known to be harmless', () => {
    const shown = marks.hide(values)
    expect(JSON.stringify(shown)).not.toMatch(/hunter2|123456|Zm9v|LS0t/)
    expect(shown).toMatchObject({
      tls: { ca: { key: yours } },
      extraEnv: [{ value: yours }, { value: yours }, values.extraEnv[2], values.extraEnv[3]],
      extraArgs: [`--kvstore-opt=${yours}`, '--my-token', '*** (yours 2)', '--debug'],
      podAnnotations: { note: yours, 'cni-migrate.io/stage': 'shown', 'prometheus.io/port': '9962' },
    })
    expect(marks.hide(shown)).toEqual(shown)
  })

  test('keep what only looks like a secret', () => {
    const harmless = {
      tolerations: [{ key: 'node.cilium.io/agent-not-ready', operator: 'Exists' }],
      affinity: { podAntiAffinity: [{ topologyKey: 'kubernetes.io/hostname' }] },
      nodeSelector: { token: 'yes' },
      encryption: { enabled: false, ipsec: { secretName: 'cilium-ipsec-keys', keyFile: 'keys' } },
      image: { tag: 'v1.18.6', override: `quay.io/cilium/cilium@sha256:${'ab'.repeat(32)}` },
      tls: { secretsNamespace: { name: 'cilium-secrets' } },
      k8s: { apiServerURLs: 'https://10.0.0.1:6443 https://10.0.0.2:6443/' },
    }
    expect(marks.hide(harmless)).toEqual(harmless)
  })

  test.each(['https://me:hunter2@a', 'https://a/hunter2'])('hide %s also under a harmless key', (apiServerURLs) => {
    expect(marks.hide({ k8s: { apiServerURLs } })).toEqual({ k8s: { apiServerURLs: installed } })
  })

  test("a mark tells only whether the value is the inventory's", () => {
    const of = (clientSecret: string) => marks.hide({ azure: { clientSecret } }).azure.clientSecret
    expect(['hunter2', 'a', 'b'].map(of)).toEqual([yours, installed, installed])
  })

  test("the inventory's digest confirms no guess, and a plan with the former digest still fits", () => {
    const digests = (values: object) =>
      inventoryDigests(stringify({ cluster: {}, nodes: [], cilium: { values } }), null)
    expect(digests({ db_pass: 'a' })[0]).toBe(digests({ db_pass: 'b' })[0])
    expect(digests({ MTU: 1400 })[0]).not.toBe(digests({ MTU: 1300 })[0])
    expect(digests({ db_pass: 'a' })).toContain('f8a2fd29df6cc5b65f82ff26647ed0cba38a5c433abdee0995535d1f14ab1494')
  })
})

describe('a text with values', () => {
  test('stays as it is without secrets', () => {
    for (const text of ['ipam:   {mode: kubernetes}\n', '', '{}']) expect(valuesWithoutSecrets(text)).toBe(text)
  })

  test('loses its comments', () => {
    expect(valuesWithoutSecrets('# hunter2\nroutingMode: tunnel\n')).toBe('routingMode: tunnel\n')
    expect(valuesWithoutSecrets('# hunter2')).toBe('')
  })

  test('is secret as a whole if it cannot be read', () => {
    expect(parse(valuesWithoutSecrets('ca:\n\tkey: hunter2\n'))).toBe(installed)
  })
})

test.each([
  'back-off pulling https://me:hunter2@example.org/image',
  'proxy http://bob@corp.example:hunter2@proxy.lan:3128 refused',
  'proxy http://bob:a@hunter2@proxy.lan:3128 refused',
  'HTTP_PROXY=bob:hunter2@proxy.lan:3128',
])('a message loses the password of an address: %s', (text) => {
  expect(factsWithoutSecrets(text)).not.toContain('hunter2')
})

test("a message keeps an image's digest", () => {
  const text = `pulling quay.io/cilium/cilium:v1.19.4@sha256:${'12'.repeat(32)} as root@s1:22`
  expect(maskKnownPatterns(text)).toBe(text)
})

test('facts keep the keys of cilium-config and of CNI configurations, and the values that checks read', () => {
  const facts = (own: string) => ({
    cilium: { config: { ipam: 'kubernetes', debug: 'true', own }, editedKeys: ['own'] },
    files: { '/etc/cni/net.d/a.conf': { text: JSON.stringify({ type: 'calico', own }, null, 2) } },
  })
  expect(factsWithoutSecrets(facts('hunter2'))).toEqual(facts('***'))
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
  const planned = stringify(marks.hide({ ...values, routingMode: 'native' }))

  test("gives the inventory's values, whatever is installed", () => {
    const rotated = { azure: { clientSecret: 'hunter3' } }
    expect(parse(withSecrets(planned, marks, [rotated]))).toEqual({ ...values, routingMode: 'native' })
  })

  test("an undo gets the value that the inventory's has replaced", () => {
    const former = stringify({ azure: { clientSecret: 'hunter1' } })
    expect(withSecrets(valuesWithoutSecrets(former, marks), marks, [values, former])).toBe(former)
  })

  test('finds a value that has moved in its list', () => {
    const { extraArgs } = marks.hide(values)
    const reversed = withSecrets(stringify({ extraArgs: extraArgs.toReversed() }), marks, [])
    expect(parse(reversed).extraArgs).toEqual(values.extraArgs.toReversed())
  })

  test('takes none from another place', () => {
    expect(() => withSecrets(stringify({ podLabels: { shown: yours } }), marks, [values])).toThrow('podLabels.shown')
  })

  test('a message about them does not quote them', () => {
    const message = messageWithoutSecrets('cannot use "hunter2" as azure.clientSecret', stringify(values))
    expect(message).toBe('cannot use "***" as azure.clientSecret')
  })
})

test("an earlier release's run goes on with the marks and the values of its plan", () => {
  const real = { azure: { clientSecret: 'hunter2', clientID: 'plain' } }
  const planned = stringify({ azure: { clientSecret: '*** 4ddbb6', clientID: 'plain' } })
  const plan = { toolVersion: '0.28.0', steps: [{ tasks: [{ change: { after: { values: planned } } }] }] }
  const inventory = { ...someInventory, cilium: { ...someInventory.cilium, values: real } }
  const ofRun = marksOf(withSpellingsOf({ plan, facts: {} }, inventory))
  expect(valuesWithoutSecrets(stringify(real), ofRun)).toBe(planned)
  expect(parse(withSecrets(planned, ofRun, []))).toEqual(real)
})
