import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { SandboxesFacts } from '../../../src/cluster/pods/containerd.ts'
import { collect } from '../../../src/collect/collect.ts'
import { machine } from '../../collect/machine.ts'

interface Pod {
  /** Its id is this digit, 64 times. */
  digit: string
  ip: string
  ready?: boolean
  createdAt?: string
  /** `gone`: it ends right after the first list. `broken`: it stays listed, and can't be inspected. */
  fate?: 'gone' | 'broken'
}

const id = ({ digit }: Pod) => digit.repeat(64)
const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }

/** Gives the sandboxes, and the pods that each `crictl inspectp` was asked for. */
async function read(pods: Pod[], before?: SandboxesFacts) {
  const folder = mkdtempSync(join(tmpdir(), 'crictl-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(`${folder}/asked`, '')
  const items = pods.map((pod) => ({
    annotations: { id: 'f'.repeat(64), state: 'SANDBOX_READY' },
    createdAt: pod.createdAt ?? '1000000',
    id: id(pod),
    metadata: { name: `pod-${pod.digit}`, namespace: 'data', uid: pod.digit },
    state: pod.ready === false ? 'SANDBOX_NOTREADY' : 'SANDBOX_READY',
  }))
  for (const pod of pods.filter(({ fate }) => fate === undefined)) {
    const info = { runtimeSpec: { linux: { namespaces: [{ type: 'network', path: `/run/netns/${pod.digit}` }] } } }
    const status = { id: id(pod), network: { ip: pod.ip } }
    writeFileSync(`${folder}/${id(pod)}`, `${JSON.stringify({ status, info })}\n`)
  }
  const left = pods.filter(({ fate }) => fate !== 'gone').map(id)
  const k3s = `case "$*" in
  'crictl --timeout='??'s pods -o json') printf %s '${JSON.stringify({ items }, null, 2)}' ;;
  'crictl --timeout='??'s pods -q') printf '%s\\n' ${left.join(' ')} ;;
  *) shift 5; cd ${folder}; printf %.1s "$@" >>asked; echo >>asked; all=$(cat "$@") && echo "$all" ;;
esac`
  const options = { address: '10.0.0.1', clock, sandboxes: before }
  const { sandboxes } = await collect(machine('s1', { programs: { k3s } }), ['sandboxes'], options)
  const ips = sandboxes?.map(({ ip }) => ip)
  return { sandboxes, ips, asked: readFileSync(`${folder}/asked`, 'utf8').split('\n').filter(Boolean) }
}

const [one, two, three] = [1, 2, 3].map((n) => ({ digit: `${n}`, ip: `10.42.0.${n}` })) as [Pod, Pod, Pod]

describe('sandboxes', () => {
  test('when one ends meanwhile, the others are inspected together', async () => {
    expect(await read([one, { ...two, fate: 'gone' }, three])).toMatchObject({
      ips: [one.ip, three.ip],
      asked: ['123', '13'],
    })
  })

  test('one that containerd cannot describe does not hide the others', async () => {
    expect((await read([one, { ...two, fate: 'broken' }, three])).ips).toEqual([one.ip, three.ip])
  })

  test('one that containerd is still making is left out', async () => {
    expect((await read([one, { ...two, createdAt: '-6795364578871345152' }])).ips).toEqual([one.ip])
  })

  test('those that were read before are not inspected again', async () => {
    const pods = [one, { ...two, ready: false, ip: '' }]
    const { sandboxes } = await read(pods)
    expect(await read(pods, sandboxes)).toMatchObject({ sandboxes, asked: [] })
    expect(await read([one, three], sandboxes)).toMatchObject({ ips: [one.ip, three.ip], asked: ['3'] })
  })

  test('one that has stopped, or whose address was still to come or to go, is inspected again', async () => {
    const { sandboxes } = await read([one, { ...two, ip: '' }, { ...three, ready: false }])
    const stopped = { ready: false, ip: '' }
    expect(await read([{ ...one, ...stopped }, two, { ...three, ...stopped }], sandboxes)).toMatchObject({
      ips: [null, two.ip, null],
      asked: ['123'],
    })
  })
})
