/** An application with one replica on the last node, which says "early" for its first 6 s and is not ready until then. */

import type { Lab } from '../../src/lab/lab.ts'
import { deployment, service } from '../../src/lab/scenarios/manifests.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { busybox } from '../../test/lab/support/own-images.ts'
import { sidesOf } from './workload.ts'

export const livingSpace = 'living'
const named = { namespace: livingSpace, name: 'slow' }
const nodePort = 30_771

const script = 'cd /tmp; echo early >index.html; httpd -p 8080; sleep 6; echo ok >ok; cp ok index.html; sleep 1d'
const readinessProbe = { httpGet: { path: '/ok', port: 8080 }, periodSeconds: 1, timeoutSeconds: 3 }
const container = { name: 'slow', image: busybox, command: ['sh', '-c', script], readinessProbe }

export const slowApp = (lab: Lab) => [
  deployment(named, [container], { nodes: [sidesOf(lab).here.name] }),
  service(named, [{ port: 80, targetPort: 8080, nodePort }]),
]

export interface Answer {
  atMs: number
  /** `ok`, `early` or `lost`. */
  text: string
}

/** Asks it five times a second, from s1. */
export async function answersDuring(lab: Lab, work: () => Promise<unknown>): Promise<Answer[]> {
  const curl = `curl -sm 2 http://${lab.nodes[0]?.address}:${nodePort}/ || echo lost`
  const ask = `while :; do echo "$EPOCHREALTIME $(${curl})"; sleep 0.2; done >/run/answers`
  await onNode(lab, 's1', `echo '${ask}' >/run/ask; systemd-run -u asking bash /run/ask`)
  try {
    await work()
  } finally {
    await onNode(lab, 's1', 'systemctl stop asking')
  }
  const lines = (await onNode(lab, 's1', 'cat /run/answers')).trim().split('\n')
  return lines.map((line) => line.split(' ')).map(([atS, text = '']) => ({ atMs: Number(atS) * 1000, text }))
}
