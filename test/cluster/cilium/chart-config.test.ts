import { expect, test } from 'vitest'
import { isSetBy, readChartConfig } from '../../../src/cluster/cilium/chart-config.ts'

test('the keys of all three kinds of values are read, and no value', async () => {
  const spec = {
    valuesContent: 'operator: {replicas: 1}\npassword: hunter2',
    values: { devices: ['eth0'] },
    valuesSecrets: [{ name: 'own', keys: ['a.yaml', 'absent'] }, { name: 'gone' }],
  }
  const objects = { cilium: { spec }, own: { data: { 'a.yaml': btoa('tls: {ca: {key: hunter3}}') } } }
  const config = await readChartConfig({ get: async (_kind, name) => objects[name] ?? null })
  expect(config).toEqual({ failurePolicy: null, paths: ['devices', 'operator.replicas', 'password', 'tls.ca.key'] })
  const paths = ['tls', 'tls.ca.key', 'devices.x', 'tls.ca.cert', 'operator.replica']
  expect(paths.map((path) => isSetBy(config, path))).toEqual([true, true, true, false, false])
})
