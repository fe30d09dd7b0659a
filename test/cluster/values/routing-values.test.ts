import { expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { FailedError } from '../../../src/base/errors.ts'
import { sameValues } from '../../../src/base/yaml-text.ts'
import {
  configProblem,
  routingConfig,
  routingOf,
  withoutRollout,
  withRouting,
} from '../../../src/cluster/values/routing-values.ts'
import { routedFacts, someValues } from '../../support/routed-facts.ts'

const podCidr = '10.52.0.0/16'

test('changes only the mode, and changes back to the same values', () => {
  const native = withRouting(someValues('tunnel'), { mode: 'native', podCidr })
  expect(parse(native)).toEqual({
    ...parse(someValues('tunnel')),
    routingMode: 'native',
    autoDirectNodeRoutes: true,
    ipv4NativeRoutingCIDR: podCidr,
  })
  expect(sameValues(withRouting(native, { mode: 'tunnel', podCidr }), someValues('tunnel'))).toBe(true)
})

test('keeps the order and the comments of the values', () => {
  const written =
    '# ours, see the wiki\nprometheus: { enabled: true } # for the dashboards\nroutingMode: tunnel # for now\n'
  const native = withRouting(written, { mode: 'native', podCidr })
  expect(native).toBe(
    '# ours, see the wiki\nprometheus: { enabled: true } # for the dashboards\nroutingMode: native # for now\nautoDirectNodeRoutes: true\nipv4NativeRoutingCIDR: 10.52.0.0/16\n',
  )
  expect(withoutRollout(written)).toBe(`${written}updateStrategy:\n  type: OnDelete\n`)
  const own = stringify(parse(someValues('tunnel')), { lineWidth: 0 })
  expect(withRouting(withRouting(own, { mode: 'native', podCidr }), { mode: 'tunnel', podCidr })).toBe(own)
})

test('a release without values has the chart’s defaults', () => {
  expect(routingOf('')).toEqual({ mode: 'tunnel', tunnelPort: 8472, strategy: 'RollingUpdate' })
  expect(parse(withRouting('', { mode: 'tunnel', podCidr }))).toEqual({})
})

test('a release that gets a tunnel gets its port', () => {
  const after = withRouting('routingMode: native', { mode: 'tunnel', podCidr, tunnelPort: 8473 })
  expect(parse(after)).toEqual({ tunnelPort: 8473 })
})

test('withoutRollout keeps the rest of the update strategy', () => {
  expect(parse(withoutRollout(someValues('native'))).updateStrategy).toEqual({
    type: 'OnDelete',
    rollingUpdate: { maxUnavailable: 1 },
  })
  expect(routingOf(withoutRollout('')).strategy).toBe('OnDelete')
})

test('configProblem names the key that someone changed in the ConfigMap', () => {
  for (const mode of ['native', 'tunnel'] as const) {
    const { config } = routedFacts(mode).kube.cilium
    expect(configProblem(config, someValues(mode))).toBeNull()
  }
  const { config } = routedFacts('native').kube.cilium
  expect(configProblem({ ...config, 'routing-mode': 'tunnel' }, someValues('native'))).toBe(
    'the ConfigMap cilium-config has routing-mode: tunnel, not native',
  )
  expect(configProblem({ ...config, 'routing-mode': 'tunnel' }, someValues('tunnel'))).toMatch(
    /auto-direct-node-routes: true, not false/,
  )
  expect(configProblem(null, someValues('native'))).toMatch(/does not exist/)
  expect(routingConfig('')['ipv4-native-routing-cidr']).toBeNull()
})

test('invalid values are an error that names the release and the key', () => {
  expect(() => routingOf('updateStrategy: often')).toThrow(FailedError)
  expect(() => routingOf('a: [1')).toThrow(FailedError)
  expect(() => routingOf('updateStrategy: often')).toThrow(/kube-system\/cilium.*updateStrategy/s)
})

test("keeps the owner's wider range and Geneve, in both directions", () => {
  const own = 'routingMode: tunnel\ntunnelProtocol: geneve\nipv4NativeRoutingCIDR: 10.0.0.0/8\n'
  const native = withRouting(own, { mode: 'native', podCidr })
  expect(parse(native)).toMatchObject({ routingMode: 'native', ipv4NativeRoutingCIDR: '10.0.0.0/8' })
  expect(withRouting(native, { mode: 'tunnel', podCidr })).toBe(own)
})
