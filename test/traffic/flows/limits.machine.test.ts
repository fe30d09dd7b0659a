import { describe, expect, test } from 'vitest'
import { flowName } from '../../../src/traffic/flows/names.ts'
import { namingOf } from '../../../src/traffic/flows/nodes.ts'
import { readRecording, recordingEnded, startRecording } from '../../../src/traffic/flows/recorder.ts'
import { readTraffic, removeWatcher, renewWatcher, startWatcher } from '../../../src/traffic/flows/watcher.ts'
import { planned } from './shop.ts'
import { cached, denied, eventually, smallNode } from './small-node.ts'

const [flows, drops] = ['/run/cni-migrate-flows', '/run/cni-migrate-drops']
const forADay = { forMs: 86_400_000, isKept: true }
const started = { recording: ['s1'], problems: [] }
const before = planned(['pod:shop/web pod:shop/vpn 6 5432 - 1 0'])
const toDb = denied('10.42.0.5:40000 -> 10.42.0.6:5432 tcp SYN')

describe('what the services of flows write', { timeout: 120_000 }, () => {
  test('a paused recorder notes no pod, forgets what probes told it, and a move removes it', async () => {
    const { access, facts, sh, write, traces } = await smallNode()
    await startRecording(access, facts.kube, forADay)
    await eventually(() => sh(`ls ${flows}`)).toMatch(/^table$/m)
    /** Waits for a whole round of the recorder. */
    const aRound = async () => {
      await write(`${flows}/probed.1.`, '1\n-\t-\t10.42.0.5\t80\n')
      await eventually(() => sh(`ls ${flows}`)).not.toContain('probed')
    }
    await sh('ip link add cilium_host type veth peer name cilium_net')
    await aRound()
    const files = await sh(`cat ${flows}/*`)
    await sh('touch /run/netns/job')
    await write('/var/lib/cni/results/cbr0-job-eth0', cached('job', ['10.42.0.9']))
    await aRound()
    await aRound()
    expect(await sh(`cat ${flows}/*`)).toBe(files)

    await recordingEnded.apply(access, 's1')
    expect(await traces('flows')).toBe('')
    expect(await sh('ps -eo args')).not.toContain('.flows record')
  })

  test('of pods that come and go, the last 1,000 addresses are kept, and those that run', async () => {
    const { access, facts, sh, write } = await smallNode()
    await startRecording(access, facts.kube, forADay)
    await eventually(() => sh(`cat ${flows}/table || :`)).toContain('shop/web')
    await sh('systemctl stop cni-migrate-flows.service')
    const jobs = Array.from({ length: 3000 }, (_, at) => `pod fd00::${at} shop/job-${at} 5 id${at} ns${at}\n`)
    await write(`${flows}/pods`, jobs.join(''))
    await readRecording(access, facts.kube, 'finish', started)
    const names = (await sh(`cat ${flows}/table`)).match(/(?<=^pod \S+ shop\/)\S+/gm)
    expect(names).toHaveLength(1000)
    expect(names).toEqual(
      expect.arrayContaining([
        'job-2999',
        ...facts.kube.pods.filter(({ node }) => node === 's1').map(({ name }) => name),
      ]),
    )
  })

  /** A table beyond all limits, with the longest names. */
  const long = (at: number) => `${'n'.repeat(63)}/${`w${at}`.padEnd(253, 'a')}`
  const many = (count: number, line: (at: number) => string) => Array.from({ length: count }, (_, at) => line(at))
  const network = (at: number) => `net:2001:1db8:${(4096 + at).toString(16)}::/48`
  const longFlows = (from: number, count: number, how: string) =>
    many(
      count,
      (at) => `flow pod:${long(from + at)} ${network(from + at)}:${long(0)} 6v6 5432 ${how} 1800000000 1800000000`,
    )
  const address = 'fd00:1111:2222:3333:4444:5555:6666'
  const longPods = many(
    2000,
    (at) => `pod ${address}:${at} ${long(at)} 1800000000 ${'1'.repeat(64)} cni-${'2'.repeat(36)}`,
  )
  const counts = (table: string) => ['pod', 'probed', 'flow'].map((word) => table.split(`\n${word} `).length - 1)

  test("the recorder's table takes 5 MB at most", async () => {
    const { access, facts, sh, write } = await smallNode()
    await startRecording(access, facts.kube, forADay)
    await sh('systemctl stop cni-migrate-flows.service')
    await write(`${flows}/table`, `${[...longPods, ...longFlows(0, 6000, `${address}:7777:65535 1 1`)].join('\n')}\n`)
    const { leftOut } = await readRecording(access, facts.kube, 'finish', started)
    expect(leftOut).toContainEqual(expect.stringContaining('than its table holds'))
    const table = await sh(`cat ${flows}/table`)
    expect(counts(table)).toEqual([1000, 0, 5000])
    expect(table.length).toBeLessThan(5e6)
  })

  test("the watcher's table takes 8 MB at most", async () => {
    const { access, facts, sh, write, hear } = await smallNode()
    const [answer, drop] = ['- 1 0', `!${'r'.repeat(60)}@${address}:7777/128 0 0`]
    const rows = [
      ...longFlows(0, 5100, answer),
      ...longFlows(0, 1100, drop),
      ...longFlows(6000, 1100, answer),
      ...longFlows(6000, 1100, drop),
    ]
    const worked = many(5100, (at) => `pod:${long(at)} ${network(at)} 6v6 5432 - 1 0`)
    await startWatcher(access, 's1', facts.kube, planned(worked))
    await sh('systemctl stop cni-migrate-drops.service')
    await write(
      `${drops}/table`,
      `${[...longPods, ...many(2000, (at) => `probed ${long(at)} 65535`), ...rows].join('\n')}\n`,
    )
    await sh('systemctl restart cni-migrate-drops.service')
    await hear([toDb])
    const table = await sh(`cat ${drops}/table`)
    expect(counts(table)).toEqual([1000, 1000, 8000])
    expect(table.length).toBeLessThan(8e6)
    const { crowded, leftOut } = await readTraffic(access, facts.kube)
    expect(crowded).toEqual(['s1'])
    expect(leftOut).toContainEqual(expect.stringContaining('than its table holds'))
  })

  test('after a flood of events, the watcher counts that time as missed, and hears the next drop', async () => {
    const { access, facts, sh } = await smallNode()
    await startWatcher(access, 's1', facts.kube, before)
    await sh(`yes ${'x'.repeat(999)} | head -c 6000000 >/run/monitor`)
    expect(await sh(`du -sk ${drops}`)).toMatch(/^\d{1,2}\s/)
    await eventually(async () => {
      await sh(`printf '\\n%s\\n' '${toDb}' 1<>/run/monitor`)
      return (await readTraffic(access, facts.kube)).flows.map(flowName)
    }).toEqual(['shop/web -> shop/vpn:5432/tcp'])
    expect((await readTraffic(access, facts.kube)).leftOut).toEqual([expect.stringContaining('too busy to be read')])
  })
})

/** As 0.11.3 gave them. */
const namingArguments = (kube, node) => {
  const { own, nodes } = namingOf(kube, node)
  return ['-([a-z0-9]+-)?[a-z0-9]+$', own.join(), ...nodes]
}

describe('what 0.11.3 left running', { timeout: 120_000 }, () => {
  test('its recorder is read, and a new baseline goes on with its table', async () => {
    const { access, facts, sh, earlier } = await smallNode()
    await earlier('recorder', ['start', '86400', '2592000', ...namingArguments(facts.kube, 's1')])
    // That recorder makes an empty table first, which cannot be read.
    await eventually(() => sh(`cat ${flows}/table || :`)).toMatch(/^record /m)
    await sh(`systemctl stop cni-migrate-flows.service
      echo "flow net:192.168.1.0/24 pod:shop/web 6 80 - 1 0 $(date +%s) $(date +%s)" >>${flows}/table
      systemctl restart cni-migrate-flows.service`)
    const read = async (how: 'read' | 'finish') =>
      (await readRecording(access, facts.kube, how, started)).flows.map(flowName)
    expect(await read('read')).toEqual(['192.168.1.0/24 -> shop/web:80/tcp'])
    await startRecording(access, facts.kube, { forMs: 1000, isKept: false })
    expect(await read('finish')).toEqual(['192.168.1.0/24 -> shop/web:80/tcp'])
    expect(await sh('ps -eo args; ls /var/lib/cni-migrate/flows')).not.toContain('program')
  })

  test('its watcher is replaced once and keeps its drops, and its recorder goes', async () => {
    const { access, facts, earlier, hear, sh, write, traces } = await smallNode()
    const naming = namingArguments(facts.kube, 's1')
    await earlier('recorder', ['start', '86400', '2592000', ...naming])
    await earlier('watcher', ['start', '86400', ...naming], 'worked 6/5432\n')
    await sh('systemctl stop cni-migrate-drops.service')
    await write(`${drops}/events`, `${toDb}\n`)
    await sh('systemctl restart cni-migrate-drops.service')
    await eventually(() => sh(`cat ${drops}/table || :`)).toContain('flow ')
    const read = async () =>
      (await readTraffic(access, facts.kube)).flows.map((flow) => `${flowName(flow)} ${flow.reason}`)
    expect(await read()).toEqual(['shop/web -> shop/vpn:5432/tcp Policy denied'])

    expect([await renewWatcher(access, 's1', before), await renewWatcher(access, 's1', before)]).toEqual([true, false])
    expect(await traces('flows')).toBe('')
    await hear([denied('10.42.0.6:40000 -> 10.42.0.5:5432 tcp SYN')])
    expect((await read()).toSorted()).toEqual([
      'shop/vpn -> shop/web:5432/tcp Policy denied',
      'shop/web -> shop/vpn:5432/tcp Policy denied',
    ])

    await removeWatcher(access, 's1')
    expect(await renewWatcher(access, 's1', before)).toBe(false)
    expect(await traces('drops')).toBe('')
  })
})
