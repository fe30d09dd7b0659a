/** K3s' flags as facts have them. Only known flags keep their values, and all keep their names. */
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { hidden, shownValue } from '../../model/facts/secrets.ts'
import { isTruth } from './effective-flags.ts'
import { fullName, passingOn, takesValue, useOf } from './known-flags.ts'

/** Of these known flags, checks need only to know whether they are set. */
const withSecrets = /^((agent-)?token|datastore-endpoint|etcd-s3-.*)$/

/** Of the arguments that K3s passes on to its programs, those that checks read or that a rehearsal copies. */
const harmlessArguments = new Set(
  `
  address allowed-unsafe-sysctls audit-log-maxage audit-log-maxbackup audit-log-maxsize audit-log-path audit-policy-file
  bind-address cloud-provider cluster-cidr cluster-dns cluster-domain config config-dir conntrack-max-per-core conntrack-min
  container-log-max-files container-log-max-size default-job-image default-not-ready-toleration-seconds
  default-unreachable-toleration-seconds disable-admission-plugins election-timeout enable-admission-plugins eviction-hard
  eviction-soft eviction-soft-grace-period feature-gates healthz-bind-address heartbeat-interval image-gc-high-threshold
  image-gc-low-threshold iptables-min-sync-period iptables-sync-period ipvs-scheduler kube-reserved leader-elect
  leader-elect-lease-duration leader-elect-renew-deadline leader-elect-resource-name leader-elect-resource-namespace
  leader-elect-retry-period max-pods metrics-bind-address node-cidr-mask-size node-cidr-mask-size-ipv4 node-cidr-mask-size-ipv6
  node-ip node-monitor-grace-period node-monitor-period node-status-update-frequency nodeport-addresses proxy-mode
  quota-backend-bytes resolv-conf runtime-config service-node-port-range system-reserved terminated-pod-gc-threshold v vmodule
  `
    .trim()
    .split(/\s+/),
)

/** An entry of `kubelet-arg` or its like. */
function shownEntry(entry: string): string {
  const [, start, name = '', value] = /^(\s*["']?-*([a-z][a-z0-9-]*)\+?)(?:=(.*))?$/s.exec(entry) ?? []
  if (start === undefined) return entry.trim() === '' ? entry : hidden
  if (value === undefined) return entry
  return harmlessArguments.has(name) || /^(true|false)$/.test(value)
    ? shownValue(`${start}=${shownValue(value)}`)
    : `${start}=${hidden}`
}

/** Whether nothing of this flag's value may be shown. @param name as it is written */
export function isHiddenFlag(name: string): boolean {
  const full = fullName(name)
  return takesValue(full) && (withSecrets.test(full) || !['judged', 'harmless'].includes(useOf(full)))
}

export function shownFlag(name: string, value: string): string {
  if (isHiddenFlag(name)) return hidden
  return passingOn.includes(name) ? shownEntry(value) : shownValue(value)
}

export const shownEntries = (passedOn: Readonly<Record<string, string[]>>): Record<string, string[]> =>
  Object.fromEntries(Object.entries(passedOn).map(([flag, entries]) => [flag, entries.map(shownEntry)]))

const flagWord = /^(--?([a-z][a-z0-9-]*))(?:=(.*))?$/s

/** The words that follow `k3s`, or some of them. Each keeps its place. */
export function shownWords(words: readonly string[]): string[] {
  let awaited: ((word: string) => string) | undefined
  let isOptional = false
  return words.map((word) => {
    const [, written, name = '', value] = flagWord.exec(word) ?? []
    const show = isOptional && written !== undefined ? undefined : awaited
    const wasEntry = show !== undefined && !isOptional && written !== undefined && value === undefined
    awaited = undefined
    if (show !== undefined) {
      const shown = show(word)
      // K3s' annotation has `--kubelet-arg --max-pods=200` as three words.
      if (wasEntry && shown === word) {
        awaited = (next) => shownEntry(`${word}=${next}`).slice(word.length + 1)
        isOptional = true
      }
      return shown
    }
    if (written === undefined) return isTruth(word) || /^(server|agent|\$\w+|\$\{\w+\})$/.test(word) ? word : hidden
    if (value !== undefined) return `${written}=${shownFlag(name, value)}`
    if (takesValue(fullName(name))) awaited = (next) => shownFlag(name, next)
    // An unknown flag may have no value.
    isOptional = useOf(fullName(name)) === 'unknown'
    return word
  })
}

const argumentsAnnotation = 'k3s.io/node-args'

/** K3s hides only its own tokens in the annotation that records its arguments. */
export function withShownArguments<Node extends { annotations: Record<string, string> }>(node: Node): Node {
  const text = node.annotations[argumentsAnnotation]
  if (text === undefined) return node
  const words = unlessThrown(() => parseJson(text))
  const shown = Array.isArray(words) ? JSON.stringify(shownWords(words.map(String))) : hidden
  return { ...node, annotations: { ...node.annotations, [argumentsAnnotation]: shown } }
}
