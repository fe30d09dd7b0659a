import { sha256 } from '../../../src/engine/json.ts'
import { configFile, containerdConfig, unitFile } from '../cluster/k3s.ts'
import { apiServers } from '../cluster/schedule.ts'
import { kubeletLives, type NodeState } from '../cluster/state.ts'
import type { SectionsOf } from './facts.ts'

const states: Readonly<Record<NodeState['unit']['phase'], readonly [active: string, sub: string]>> = {
  inactive: ['inactive', 'dead'],
  failed: ['failed', 'failed'],
  starting: ['activating', 'start'],
  active: ['active', 'running'],
  'auto-restart': ['activating', 'auto-restart'],
}

const hasProcess = (node: NodeState) => node.unit.phase === 'active' || node.unit.phase === 'starting'

const environmentFile = (node: NodeState) => `${unitFile(node)}.env`
const dropIns = (node: NodeState) => Object.keys(node.files).filter((path) => path.startsWith(`${unitFile(node)}.d/`))

/** `systemctl show` of K3s' unit. */
function shown(node: NodeState): string {
  const { unit } = node
  const [active, sub] = states[unit.phase]
  // A cluster has run for a while when it is made.
  const startedMs = unit.sinceMs - (unit.starts > 1 ? 0 : 3_600_000)
  return [
    `MainPID=${hasProcess(node) ? 100 + unit.starts : 0}`,
    `ActiveEnterTimestamp=Day ${new Date(startedMs).toISOString().slice(0, 19).replace('T', ' ')} UTC`,
    `Result=${unit.lastResult}`,
    `ExecStart={ path=/usr/local/bin/k3s ; argv[]=${unit.words.join(' ')} ; ignore_errors=no ; start_time=[n/a] ; stop_time=[n/a] ; pid=1 ; code=(null) ; status=0/0 }`,
    `ActiveState=${active}`,
    `SubState=${sub}`,
    `FragmentPath=${unitFile(node)}`,
    'UnitFileState=enabled',
    'KillMode=process',
    `DropInPaths=${dropIns(node).join(' ')}`,
    `Environment=${/^Environment=(.*)$/m.exec(node.files[unitFile(node)]?.text ?? '')?.[1] ?? ''}`,
    ...(node.files[environmentFile(node)] ? [`EnvironmentFiles=${environmentFile(node)} (ignore_errors=yes)`] : []),
    '',
  ].join('\n')
}

export const unitSections: SectionsOf = (_state, node) => [
  ['unit.name', `${node.unit.name}.service`],
  ['unit.show', shown(node)],
]

export const k3sSections: SectionsOf = (state, node) => {
  const named = [unitFile(node), environmentFile(node), ...dropIns(node), configFile]
  const files = Object.keys(node.files)
    .filter((path) => named.includes(path) || /^\/etc\/rancher\/k3s\/config\.yaml\.d\/.*\.ya?ml$/.test(path))
    .map((path) => {
      const { text = '', mode = 0 } = node.files[path] ?? {}
      return `${path}\0${mode.toString(8)} 0 0 ${sha256(text)}\0${Buffer.from(text).toString('base64')}\0`
    })
  // The API is there on every server that answers itself, and through its load balancer on every agent.
  const servers = apiServers(state)
  const isLocal = node.role === 'server' ? servers.includes(node) : kubeletLives(node) && servers.length > 0
  return [
    ['k3s.unit', `${node.unit.name}.service`],
    ['k3s.show', shown(node)],
    ['k3s.files', files.join('')],
    ['k3s.written', ''],
    ['k3s.config', configFile],
    ['k3s.version', `k3s version ${node.onDisk?.version ?? 'v1.31.4+k3s1'} (a562d090)\n`],
    ['k3s.cni', node.files[containerdConfig]?.text.split(/(?=\[plugins\.cri\.cni\])/)[1] ?? ''],
    ['k3s.template', ''],
    ['k3s.cnitemplate', ''],
    ['k3s.newer', ''],
    ['k3s.unloaded', { code: 1 }],
    ['k3s.localapi', { code: isLocal ? 0 : 7 }],
  ]
}

/** No file is imported, so containerd has the folders of config.toml, or its own. */
export const containerdSections: SectionsOf = (_state, node) => {
  const named = (key: string) => new RegExp(`${key} = "(.*)"`).exec(node.files[containerdConfig]?.text ?? '')?.[1]
  const cni = { binDir: named('bin_dir') ?? '/opt/cni/bin', confDir: named('conf_dir') ?? '/etc/cni/net.d' }
  return [
    ['containerd.given', ['bin_dir', 'conf_dir'].flatMap((key) => named(key) ?? []).join('\n')],
    ['containerd.named', ''],
    ['containerd.used', kubeletLives(node) ? `"cni": ${JSON.stringify(cni, null, 2)},\n` : ''],
  ]
}
