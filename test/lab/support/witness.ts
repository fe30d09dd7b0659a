/** Two pods on the stand-in, with open connections between them, and a port that a policy closes. */
import { expect, vi } from 'vitest'
import { nodeOnNodes } from '../../../src/lab/application.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { onNode, serverOf } from './lab-access.ts'

const [open, closed] = [7000, 7001]
const file = '/run/witness.json'
const patiently = { timeout: 120_000, interval: 250 }
const metadata = (name: string) => ({ name, namespace: 'default', labels: { witness: name } })

const apply = (lab: Lab, ...objects: object[]) =>
  onNode(
    lab,
    serverOf(lab),
    `k3s kubectl apply -f - <<'END'\n${objects.map((one) => JSON.stringify(one)).join('\n---\n')}\nEND`,
  )
const get = async (lab: Lab, what: string) =>
  JSON.parse(await onNode(lab, serverOf(lab), `k3s kubectl -n default get ${what} -o json`))

/** The stand-in runs busybox's commands with the node's files. @returns the pod's address */
export async function startPod(lab: Lab, name: string, nodeName: string, command: string): Promise<string> {
  const containers = [{ name, image: 'docker.io/library/busybox:1.37.0', command: ['sh', '-c', command] }]
  await apply(lab, { apiVersion: 'v1', kind: 'Pod', metadata: metadata(name), spec: { nodeName, containers } })
  const status = async () => (await get(lab, `pod ${name}`)).status
  await vi.waitFor(async () => expect(await status()).toMatchObject({ phase: 'Running' }), patiently)
  return (await status()).podIP
}

const policy = (name: string, ingress: object[]) => ({
  apiVersion: 'networking.k8s.io/v1',
  kind: 'NetworkPolicy',
  metadata: metadata(name),
  spec: { podSelector: { matchLabels: { witness: name } }, policyTypes: ['Ingress'], ingress },
})

/** @returns a check that the first connections still carry data, and that none to the closed port has opened */
export async function startWitness(lab: Lab, clientNode: string, serverNode: string): Promise<() => Promise<void>> {
  const program = (role: string) =>
    `exec ${nodeOnNodes} /usr/lib/migrate-lab/app/test/lab/support/witness-pod.ts ${role} ${open} ${closed}`
  const fromClient = { from: [{ podSelector: { matchLabels: { witness: 'client' } } }], ports: [{ port: open }] }
  const spec = { selector: { witness: 'server' }, ports: [{ port: open }] }
  await apply(lab, policy('server', [fromClient]), policy('client', []), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: metadata('server'),
    spec,
  })
  const address = await startPod(lab, 'server', serverNode, program('server'))
  const { clusterIP } = (await get(lab, 'service server')).spec
  await startPod(lab, 'client', clientNode, `${program('client')} ${file} ${address} ${clusterIP}`)

  const seen = async () => JSON.parse(await onNode(lab, clientNode, `cat ${file}`))
  async function goesOn(before: { heard: number[]; denied: number }) {
    const since = async () => {
      const { heard, denied, lost } = await seen()
      return { lost, hears: heard.map((count, at) => count > before.heard[at]), isDenied: denied > before.denied }
    }
    await vi.waitFor(
      async () => expect(await since()).toEqual({ lost: [], hears: [true, true], isDenied: true }),
      patiently,
    )
  }
  await goesOn({ heard: [0, 0], denied: 0 })
  // Its own node may connect, so only the policy closes the port.
  await onNode(lab, serverNode, `bash -c 'exec 3<>/dev/tcp/${address}/${closed}'`)
  // kube-router leaves a new pod open until it has written its rules.
  const { opened } = await seen()
  return async () => {
    await goesOn(await seen())
    expect((await seen()).opened, 'connections to the closed port').toBe(opened)
  }
}
