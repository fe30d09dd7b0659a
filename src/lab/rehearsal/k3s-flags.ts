import { basename } from 'node:path'
import { parse } from 'yaml'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { OwnFlags, Setting } from '../k3s-files.ts'

/** Flags that every lab sets itself: how nodes find and trust each other, and where they keep their data. */
const ofTheLab = new Set([
  'cluster-init',
  'server',
  'token',
  'token-file',
  'agent-token',
  'agent-token-file',
  'data-dir',
  'config',
  'node-name',
  'node-ip',
  'node-external-ip',
  'advertise-address',
  'bind-address',
  'flannel-iface',
  'disable',
])

/** These need something that a lab does not have: another database, a bucket, a VPN, another runtime. */
const needsMore = /^(datastore-|etcd-s3|vpn-auth|container-runtime-endpoint$|docker$|snapshotter$|private-registry$)/

/** Files of the original are not in the lab, and masked secrets are no values. */
const isUsable = (value: string) => !value.includes('***') && !/(^|=)\//.test(value)

/**
 * The flags of a node that a copy can have, at the places where they are.
 * @param fixed names of flags that the copy's K3s does not take
 * @returns left: names of the others
 */
export function k3sFlagsOf({ k3s, unit }: NodeFacts, fixed: readonly string[]): { own: OwnFlags; left: string[] } {
  const left: string[] = []
  const usable = (settings: readonly Setting[]) =>
    settings.filter(([key, value]) => {
      const name = key.replace(/\+$/, '')
      if (ofTheLab.has(name)) return false
      const texts = typeof value === 'object' ? value : [String(value)]
      const isCopied = !needsMore.test(name) && !fixed.includes(name) && texts.every(isUsable)
      if (!isCopied) left.push(name)
      return isCopied
    })
  const files = configFilesOf(k3s)
  const dropIns = files.filter(([path]) => path.includes('.d/'))
  const settingsOf = ([, { text }]: (typeof files)[number]) => usable(inYaml(text))
  return {
    own: {
      execStart: usable(inWords(unit.execStart.slice(2))),
      config: files.filter((file) => !dropIns.includes(file)).flatMap(settingsOf),
      dropIns: Object.fromEntries(dropIns.map((file) => [basename(file[0]), settingsOf(file)])),
    },
    left,
  }
}

/** In the order in which K3s reads them. */
const configFilesOf = ({ files }: NodeFacts['k3s']) =>
  Object.entries(files)
    .filter(([path]) => /\/config\.yaml(\.d\/[^/]+)?$/.test(path))
    .toSorted(([a], [b]) => (a < b ? -1 : 1))

function inYaml(text: string): Setting[] {
  const content: unknown = parse(text, { uniqueKeys: false })
  return Object.entries(content ?? {}).map(([key, value]) => [
    key,
    Array.isArray(value) ? value.map(String) : typeof value === 'boolean' ? value : String(value),
  ])
}

/** `--flag=value`, `--flag value` and `--flag`. */
function inWords(words: readonly string[]): Setting[] {
  return words.flatMap((word, at): Setting[] => {
    const [, key, value] = /^--([a-z][a-z0-9-]*)(?:=(.*))?$/s.exec(word) ?? []
    if (key === undefined) return []
    const next = words[at + 1]
    return [[key, value ?? (next === undefined || next.startsWith('-') ? true : next)]]
  })
}
