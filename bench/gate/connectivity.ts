/** Which tests of `cilium connectivity test` run in a lab, and what its output says. Pure. */
import type { Judged } from './report.ts'

/** Patterns of TEST/SCENARIO, by why they can't run. */
const beyondLab = {
  'needs Envoy': /^[^/]*(l7|tls|with-proxy|ccec)/,
  'needs an address outside the cluster': /\/pod-to-(world|cidr)/,
}

export const filterFlags: readonly string[] = Object.values(beyondLab).map(({ source }) => `--test=!${source}`)

/** The program says "by user" of both patterns, and names only the test if all of its scenarios are left out. */
function reasonOf(name: string, said: string): string {
  if (said !== 'skipped by user') return said
  return beyondLab['needs Envoy'].test(name) ? 'needs Envoy' : 'needs an address outside the cluster'
}

/** @param excusedLogLines the lines that `check-log-errors` ignores */
export function judgeConnectivity({ code, said }: { code: number; said: string }, excusedLogLines: string[]): Judged {
  const ran = [...said.matchAll(/\[=\] \S+ Test \[(\S+)\]/g)].map(([, name = '']) => name).sort()
  const skipped = [...said.matchAll(/Skipping (?:test|Scenario) \[(\S+)\](?: \[\d+\/\d+\])? \((.*)\)$/gm)]
  const byReason = Map.groupBy(skipped, ([, name = '', reason = '']) => reasonOf(name, reason))
  const leftOut = Object.fromEntries([...byReason].map(([why, all]) => [why, all.map(([, name = '']) => name).sort()]))
  const report = said.slice(Math.max(said.indexOf('Test Report'), said.length - 6_000, 0))
  return {
    problems: [
      ...(code === 0 ? [] : [`cilium connectivity test ended with ${code}:\n${report}`]),
      // It also exits with 0 if a filter has left nothing.
      ...['no-policies', 'client-ingress-knp', 'check-log-errors'].flatMap((name) =>
        ran.includes(name) ? [] : `the test ${name} did not run`,
      ),
    ],
    figures: { connectivity: { ran, leftOut, excusedLogLines } },
  }
}

/**
 * The operator logs this while K3s restarts. The test has an exception of its own for it, which matches only where Cilium
 * logs the place in its source (cilium-cli/connectivity/tests/errors.go).
 */
export const whileApiIsDown = 'Error retrieving lease lock'

/** A request that the restart has left hanging fails only when its time is up. */
const afterRestartMs = 30_000

/**
 * Cilium's test can excuse a line only at all times. So the gate itself checks when the operator logged it.
 * @param log as `kubectl logs --timestamps` prints it
 */
export function judgeLeaseErrors(log: string, restarts: readonly { fromMs: number; untilMs: number }[]): Judged {
  const isInRestart = (line: string): boolean => {
    const atMs = Date.parse(line.split(' ')[0] ?? '')
    return restarts.some(({ fromMs, untilMs }) => fromMs <= atMs && atMs <= untilMs + afterRestartMs)
  }
  const unexcused = log.split('\n').filter((line) => line.includes(whileApiIsDown) && !isInRestart(line))
  return {
    problems: unexcused
      .slice(0, 3)
      .map((line) => `the operator missed its lease while K3s was not restarting: ${line}`),
  }
}
