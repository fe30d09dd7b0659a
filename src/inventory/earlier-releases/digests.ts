/**
 * The digests of an inventory as the two builds of 0.1.0 made them, with their defaults and their idea of a secret. Frozen: this
 * describes files on people's disks, and must not follow the loader or the masking of today.
 */
import { digestOf, type Json, sha256 } from '../../engine/json.ts'

type Members = { readonly [key: string]: Json }

/** The parts of an inventory that digests cover, as its file has them: without defaults. */
export interface Written {
  cluster: Json
  nodes: { name: string; role: string; address: string }[]
  lifeboat?: string
  canary?: string
  cilium: { chart?: { path?: string }; values?: Members }
  probes?: Members
}

export function formerDigests(written: Written, chartSha256: string | null): string[] {
  const nodes = written.nodes.map(({ name, role, address }) => ({ name, role, address }))
  const lifeboat = written.lifeboat ?? nodes.findLast(({ role }) => role === 'server')?.name
  const others = nodes.filter(({ name }) => name !== lifeboat)
  const canary = written.canary ?? (others.find(({ role }) => role === 'agent') ?? others[0])?.name ?? lifeboat
  const rest = { cluster: written.cluster, nodes, lifeboat, canary, probes: { externalTargets: [], ...written.probes } }
  const cilium = {
    podCidr: '10.52.0.0/16',
    tunnelPort: 8473,
    chart: { repo: 'https://helm.cilium.io' },
    values: {},
    install: 'helm-chart-object',
    kubeProxyReplacement: false,
    hubble: false,
    auditPolicies: false,
    ...written.cilium,
  }
  const path = written.cilium.chart?.path
  const first = { ...cilium, ...(path === undefined ? {} : { chart: { path: path.split('/').at(-1) } }) }
  const second = {
    correctPolicies: false,
    ...cilium,
    ...(path === undefined ? {} : { chart: { sha256: chartSha256 } }),
    values: masked(cilium.values, '', false),
  }
  return [second, first].map((one) => digestOf({ ...rest, cilium: one }))
}

/** @param under the key or index of `value` */
function masked(value: Json, under: string, isSecret: boolean): Json {
  if (typeof value === 'string' || typeof value === 'number') {
    const isMark = /^\*{3}( [0-9a-f]{6})?$/.test(String(value))
    const isMasked = !isMark && (isSecret || secretForms.some((form) => form.test(String(value))))
    return isMasked ? `*** ${sha256(JSON.stringify(value)).slice(0, 6)}` : value
  }
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) {
    const isFlag = (one: unknown) => typeof one === 'string' && isSecretName(/^--?([\w-]+)$/.exec(one)?.[1] ?? '')
    return value.map((one, at) => masked(one, String(at), isSecret || isFlag(value[at - 1])))
  }
  const members = value as Members
  const entries = Object.entries(members).map(([key, one]) => {
    if (/(labels|selector)$|^(netfilter|images)$/i.test(key)) return [key, one]
    return [key, masked(one, key, isSecret || isSecretPlace(under, members, key))]
  })
  return Object.fromEntries(entries)
}

const isSecretName = (name: string): boolean =>
  name !== 'topologyKey' &&
  /(password|passwd|passphrase|secret|token|credential|key)s?$|(^|[^a-z])(pass|pwd|psk|auth|dsn)$/.test(
    name.replace(/([a-z0-9])([A-Z])/g, '$1-$2').toLowerCase(),
  )

function isSecretPlace(under: string, members: Members, key: string): boolean {
  if (key === 'key' && ['operator', 'effect', 'values', 'value', 'name', 'path'].some((name) => name in members))
    return false
  if (isSecretName(key)) return true
  const isFree = /(annotations|^data|^stringData)$/i.test(under)
    ? !/^(cni-migrate\.io\/|flannel\.alpha\.coreos\.com\/|k3s\.io\/node-args$)/.test(key)
    : key === 'value' && typeof members.name === 'string'
  return isFree && !/^(true|false|\d{1,5}[A-Za-z%]{0,2}|)$/.test(String(members[key]))
}

const name =
  '(?:token|passw(?:or)?d|passphrase|secret|credentials?|(?:api|access|private)key|[-_](?:key|pass|pwd|auth))'

const secretForms = [
  /^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w+/=-]{20,}$|^[0-9a-f]{32,}$/,
  /-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----/,
  /\bK10[0-9a-fA-F]{8,}/,
  /\bclient-key-data["']?\s*:\s*["']?[A-Za-z0-9+/=]/,
  new RegExp(String.raw`${name}["']?[ \t]*[=:][ \t]*(?!["']?\*{3})\S`, 'i'),
  new RegExp(String.raw`${name}(?=["' \t])(?<=--[a-z0-9-]{0,60})["']?(?:[ \t]|\\\n)+(?!["']?(?:\*{3}|-))\S`, 'i'),
  /:\/\/(?!\*\*\*)[^/@\s:]*:[^/@\s]*@/,
  /\bBearer\s+[A-Za-z0-9._~+/=-]{8,}/,
]
