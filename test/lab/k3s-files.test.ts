import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { type K3sConfigPlace, k3sFiles } from '../../src/lab/k3s-files.ts'
import { planNodes } from '../../src/lab/layout.ts'

const [s1, s2, a1] = planNodes(2, 1)

function filesOf(node: typeof s1, place: K3sConfigPlace = 'default') {
  if (node === undefined) throw new Error('no such node')
  const disable = ['traefik', 'coredns']
  const files = k3sFiles({ node, firstServer: '192.168.77.11', token: 'secret', datastore: 'etcd', place, disable })
  return Object.fromEntries(files.map((file) => [file.path, file]))
}
const unitOf = (node: typeof s1, place?: K3sConfigPlace) =>
  filesOf(node, place)['/etc/systemd/system/k3s.service']?.content
const configOf = (node: typeof s1, place?: K3sConfigPlace) =>
  filesOf(node, place)['/etc/rancher/k3s/config.yaml']?.content

describe('the unit', () => {
  test('has the same ExecStart as a recorded unit', () => {
    const recorded = readFileSync(new URL('../fixtures/k3s-1.21.3/A-running/k1/k3s.service', import.meta.url), 'utf8')
    const execStart = (unit: string) => unit.slice(unit.indexOf('ExecStart=/'))
    const words = execStart(recorded)
      .split('\n')
      .filter((line) => line.startsWith('\t'))
      .map((line) => line.trim().replace(/^'(.*)' \\$/, '$1'))
    const disable = words.filter((_, index) => words[index - 1] === '--disable')
    const files = k3sFiles({
      node: { name: 'k1', role: 'server', address: '10.99.0.11' },
      firstServer: '10.99.0.11',
      token: 'x',
      datastore: 'etcd',
      place: 'execstart',
      disable,
    })
    const own = execStart(files[0]?.content ?? '')
      .replace("\t'--node-ip' \\\n\t'10.99.0.11' \\\n", '')
      .replace("\t'--flannel-backend' \\\n\t'vxlan' \\\n\t'--disable-network-policy=false' \\\n", '')
    expect(own).toBe(execStart(recorded))
  })

  test('has otherwise only what newer installers add: optional environment files and the user', () => {
    const recorded = readFileSync(new URL('../fixtures/k3s-1.21.3/A-running/k1/k3s.service', import.meta.url), 'utf8')
    const head = (unit: string) => unit.slice(0, unit.indexOf('ExecStart=/')).split('\n')
    const own = head(unitOf(s1) ?? '')
    expect(head(recorded).filter((line) => !own.includes(line))).toEqual([
      'EnvironmentFile=/etc/systemd/system/k3s.service.env',
    ])
    expect(own.filter((line) => !head(recorded).includes(line))).toEqual([
      'EnvironmentFile=-/etc/default/%N',
      'EnvironmentFile=-/etc/sysconfig/%N',
      'EnvironmentFile=-/etc/systemd/system/k3s.service.env',
      'User=root',
    ])
  })
})

describe('where flags are', () => {
  test('default: --cluster-init or --server in ExecStart, the rest in config.yaml, nothing about flannel', () => {
    expect(unitOf(s1)).toContain("    server \\\n\t'--cluster-init' \\\n\n")
    expect(unitOf(s2)).toContain("    server \\\n\t'--server' \\\n\t'https://192.168.77.11:6443' \\\n\n")
    expect(parse(configOf(s1) ?? '')).toEqual({ 'node-ip': '192.168.77.11', disable: ['traefik', 'coredns'] })
    expect(unitOf(s1)).not.toContain('flannel')
  })

  test('SQLite: the server has no argument, as after the plain install command', () => {
    const node = { name: 's1', role: 'server', address: '192.168.77.11' } as const
    const settings = { node, firstServer: node.address, token: 'x', disable: [] }
    const [unit, , config] = k3sFiles({ ...settings, datastore: 'sqlite', place: 'default' })
    expect(unit?.content).toContain('    server \\\n\n')
    expect(parse(config?.content ?? '')).toEqual({ 'node-ip': node.address })
  })

  test('execstart: all flags there, and no config.yaml', () => {
    expect(configOf(s1, 'execstart')).toBeUndefined()
    expect(unitOf(s1, 'execstart')).toContain(
      "\t'--flannel-backend' \\\n\t'vxlan' \\\n\t'--disable-network-policy=false' \\\n",
    )
  })

  test.each(['default', 'execstart'] as const)('%s: an agent gets no server-only flag', (place) => {
    const files = filesOf(a1, place)
    const all = Object.values(files).map((file) => file.content)
    expect(all.join('')).not.toMatch(/flannel|disable|cluster-init/)
    expect(files['/etc/systemd/system/k3s-agent.service']?.content).toContain('    agent \\\n')
    expect(files['/etc/systemd/system/k3s-agent.service.env']).toMatchObject({
      mode: 0o600,
      content: "K3S_TOKEN='secret'\nK3S_URL='https://192.168.77.11:6443'\n",
    })
  })

  test.each(['default', 'execstart'] as const)('%s: only the environment file has the token', (place) => {
    for (const [path, file] of Object.entries(filesOf(s1, place))) {
      expect(file.content.includes('secret')).toBe(path.endsWith('.env'))
    }
  })
})
