import { expect, test } from 'vitest'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { withMatchMode } from '../../../src/cluster/values/range-matching.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { flag } from '../../runbooks/spoiled.ts'
import { noKubeProxy, onCilium, onFlannel, wanting } from '../../support/hosts.ts'

const both = ['pods', 'nodes']
const moving = (file: object | null, cilium = {}, facts = onFlannel()) =>
  wanting(file, facts, { version: '1.20.6', ...cilium })

/** In all the values that the run installs, each once. */
const modesIn = (context) => [
  ...new Set(valueSets(context).map(({ values }) => JSON.stringify(values.policyCIDRMatchMode))),
]

test.each<[string, object | null, object, string[]]>([
  ['no values', null, {}, both],
  ['a release that matches no pods', null, { version: '1.19.6' }, ['nodes']],
  ['a values file, and its stages', noKubeProxy, {}, both],
  ["the chart's blank key in that file", { ...noKubeProxy, policyCIDRMatchMode: null }, {}, both],
  ['a blank key in the inventory', null, { values: { policyCIDRMatchMode: null } }, both],
  ["the owner's mode", null, { values: { policyCIDRMatchMode: ['nodes'] } }, ['nodes']],
  ["the owner's mode in a values file", { policyCIDRMatchMode: ['nodes'] }, {}, ['nodes']],
  ["the owner's empty list", null, { values: { policyCIDRMatchMode: [] } }, []],
])('a move has one mode from its first values to its last, with %s', (_, file, cilium, mode) => {
  const context = moving(file, cilium)
  expect(modesIn(context)).toEqual([JSON.stringify(mode)])
  expect(valuesAtEnd(context).policyCIDRMatchMode).toEqual(mode)
})

test('an empty list in a values file is a choice too', () => {
  for (const { values } of valueSets(moving({ policyCIDRMatchMode: [] })))
    expect(values.policyCIDRMatchMode ?? []).toEqual([])
})

test('where K3s enforces no policies, a move sets no mode', () => {
  expect(modesIn(moving(null, {}, onFlannel(flag('disable-network-policy', 'true'))))).toEqual([undefined])
})

test('a run that an earlier release has begun goes on without it', () => {
  const modeAfter = (toolVersion: string) =>
    withMatchMode({ ...moving(null), begun: { toolVersion } }).cilium.values.policyCIDRMatchMode
  expect(['0.33.0', '0.34.0'].map(modeAfter)).toEqual([undefined, both])
})

test('a later values file that lacks it keeps what is installed, and adds none', () => {
  const endOn = (installed: object) => valuesAtEnd(wanting(noKubeProxy, onCilium(installed))).policyCIDRMatchMode
  expect([endOn({ policyCIDRMatchMode: ['nodes'] }), endOn({})]).toEqual([['nodes'], undefined])
})
