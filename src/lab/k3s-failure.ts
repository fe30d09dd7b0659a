/** Why K3s does not start on a node. */
import { FailedError } from '../base/errors.ts'
import { execIn } from './node.ts'

/** A server that joins may fail while etcd takes in another. */
const mostRestarts = 4

const fatal = /level=fatal|^(panic|fatal error|Error): |^F\d{4} /
const error = /level=error|^E\d{4} /

/**
 * Of a unit's log. systemd starts K3s again and again: the first failure has the cause, and later ones often only follow
 * from it. Stack traces and systemd's own lines come after the cause.
 */
export function causeIn(log: string): string[] {
  const lines = (log.split(/^.*Failed with result/m)[0] ?? '').split('\n').filter(Boolean)
  const last = (pattern: RegExp, count: number) => lines.filter((line) => pattern.test(line)).slice(-count)
  const shown = new Set([...last(error, 4), ...last(fatal, 2), ...lines.slice(-4)])
  return [...new Set(lines.filter((line) => shown.has(line)))].map((line) => line.slice(0, 500))
}

/** @param what has gone wrong */
export async function failureOf(lab: string, node: string, service: string, what: string): Promise<FailedError> {
  const log = `journalctl -u ${service} -o cat --no-pager | sed '/Failed with result/q'`
  const { stdout } = await execIn(lab, node, ['sh', '-c', log])
  return new FailedError(`${what}. From its log, until it first failed:\n${causeIn(stdout).join('\n')}`, { host: node })
}

export async function keepsFailing(lab: string, node: string, service: string): Promise<boolean> {
  const { stdout } = await execIn(lab, node, ['systemctl', 'show', '--property=NRestarts', '--value', service])
  return Number(stdout) >= mostRestarts
}
