import type { Lab } from '../../../src/lab/lab.ts'
import { onNode } from './lab-access.ts'

/** From the first to the last second of `work` in which a node did not reach port 8080 of this address. */
export async function cutOffSeconds(
  lab: Lab,
  from: string,
  address: string,
  work: () => Promise<void>,
): Promise<number> {
  const loop = `while :; do timeout 1 bash -c "</dev/tcp/${address.trim()}/8080" || date +%s >>/run/cut; sleep 0.5; done`
  await onNode(lab, from, `: >/run/cut; systemd-run --unit cut --collect bash -c '${loop}'`)
  await work()
  const times = (await onNode(lab, from, 'systemctl stop cut; cat /run/cut')).split('\n').filter(Boolean).map(Number)
  return times.length === 0 ? 0 : Math.max(...times) - Math.min(...times) + 1
}
