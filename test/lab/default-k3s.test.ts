import { expect, test } from 'vitest'
import { InputError } from '../../src/base/errors.ts'
import { chooseComponents, components, signsOfServing } from '../../src/lab/components.ts'
import { releaseAbilities } from '../../src/lab/kit.ts'
import { serversAndDatastore } from '../../src/lab/shape.ts'
import { longestGapMs } from './support/default-k3s/gaps.ts'
import { airgapImages } from './support/default-k3s/images.ts'
import { standin } from './support/standin.ts'

test.each([
  [{}, true, 3, 'etcd'],
  [{ servers: 1 }, true, 1, 'sqlite'],
  [{ servers: 1, datastore: 'etcd' }, true, 1, 'etcd'],
  [{ datastore: 'sqlite' }, true, 1, 'sqlite'],
  [{ servers: 1 }, false, 1, 'etcd'],
] as const)('%j, real: %s, gives %i servers with %s', (asked, real, servers, datastore) => {
  expect(serversAndDatastore(asked, real ? releaseAbilities : standin)).toEqual({ servers, datastore })
})

test('SQLite needs a real K3s and one server', () => {
  expect(() => serversAndDatastore({ datastore: 'sqlite' }, standin)).toThrow('has only etcd')
  const three = () => serversAndDatastore({ servers: 3, datastore: 'sqlite' }, releaseAbilities)
  expect(three).toThrow(InputError)
  expect(three).toThrow('has one server, not 3')
})

test("K3s' air-gap archive has the images of every component", () => {
  expect(chooseComponents(airgapImages)).toEqual({ running: components, lacking: [] })
})

test('a component without one of its images is lacking, unless it is disabled', () => {
  const images = airgapImages.filter((name) => !/klipper-helm|metrics-server/.test(name))
  expect(chooseComponents(images, ['metrics-server', 'local-storage'])).toEqual({
    running: ['servicelb'],
    lacking: [{ component: 'traefik', images: ['rancher/klipper-helm'] }],
  })
})

test("nobody waits for Traefik's address without ServiceLB", () => {
  expect(signsOfServing(['traefik']).map(([object]) => object)).toEqual(['deployment/traefik'])
})

test.each([
  ['++++', 0],
  ['+--+-+', 400],
  ['--+', 400],
  ['+----', 600],
])('the longest gap of the attempts %s is %i ms', (answers, ms) => {
  expect(longestGapMs([...answers].map((sign, at) => ({ atMs: at * 200, isAnswered: sign === '+' })))).toBe(ms)
})
