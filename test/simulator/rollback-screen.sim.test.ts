import { expect, test } from 'vitest'
import { screenOf } from '../docs/excerpts/screen.ts'
import { siteOf } from './sick/cases.ts'
import { Story } from './sick/story.ts'

async function after(from: string, ...events: string[]) {
  const story = new Story(await siteOf({ cluster: 'three servers', from, events: [] }))
  for (const event of events) await story.play(event)
  return async (line: string) => (await screenOf(story, line, 80)).text
}

const previewIn = (text: string) => text.slice(0, text.indexOf('resuming run')).trimEnd()

test.each([
  ['trial', []],
  ['finished', []],
  ['finished', ['down:s1', 'wait 60s']],
  ['finished', ['etcd-cut-off:s2', 'k3s-fails:a1', 'wait 60s']],
])('from %s with %j, the preview has at most 20 lines of 80 columns, and no step id', async (from, events) => {
  const preview = previewIn(await (await after(from, ...events))('rollback'))
  expect(preview.split('\n').length, preview).toBeLessThanOrEqual(20)
  expect(preview).toMatch(/\n {2}now .*\n {2}next .*\n {2}interrupts .*\n {2}takes +about/s)
  expect(preview).not.toMatch(/-back\b|keeper-gone|cilium-beside/)
  expect(/below its\s+quorum/.test(preview)).toBe(events.length > 0)
  expect(preview.includes('migrate rollback --to before-switch')).toBe(from === 'trial')
})

const toBeforeSwitch = 'rollback --to before-switch'

test.each([
  [
    ['agent-crashes:all', 'wait 60s'],
    'status --nodes',
    / No pod starts on s1, s2, s3 and 1 more, because Cilium's agent is not ready there\. All nodes are on Cilium\. .* kubectl .* logs .* migrate rollback --to flannel\. node /,
  ],
  [['dead-member'], 'status --nodes', / etcd has a dead member, old-\w+ at [\d.]+ All nodes are on Cilium/],
  [
    ['dead-member'],
    'rollback',
    /now etcd has a dead member, .* Warning: .* see docs\/recovery.md#etcd-has-a-dead-member/,
  ],
  [
    ['no-ssh:s1', 'wait 60s'],
    'rollback',
    /keeps all pods on Cilium\..* next: Repair SSH on s1, .* s1 (unknown ){3}repair SSH/,
  ],
  [['writes-hang'], 'rollback', /could not stop Cilium: the API answers reads, but not writes/],
  [['down:s1', 'wait 60s', toBeforeSwitch, 'heal', 'wait 120s'], toBeforeSwitch, /now s1 is still on Cilium, so /],
  [
    ['down:s1', 'wait 60s', 'rollback', 'down:s2', 'wait 60s'],
    'rollback',
    /next 1\. Wait briefly for the cluster to recover\..* next: Bring back s1, s2, or see docs\/recovery.md#the-api-is-down/,
  ],
  [
    ['writes-hang', 'rollback', 'heal', 'another machine'],
    'status --nodes',
    /Cilium is still installed\. node .* do( \w\d flannel running yes finish the move or its rollback){4} $/,
  ],
])('after the move and %j, %s says what is wrong', async (events, line, said) => {
  expect((await (await after('finished', ...events))(line)).replaceAll(/\s+/g, ' ')).toMatch(said)
})

test('with a sick server, the preview promises no undo of a stage', async () => {
  const story = new Story(await siteOf({ cluster: 'three servers and stages', from: 'finished', events: [] }))
  for (const event of ['etcd-cut-off:s2', 'wait 60s']) await story.play(event)
  const preview = previewIn((await screenOf(story, 'rollback --to services', 80)).text)
  expect(preview).toMatch(/\n {2}next +No stage can be undone until every node is healthy\.\n {2}interrupts/)
})

test('after the stages, the preview names the open connections that their rollback breaks', async () => {
  const story = new Story(await siteOf({ cluster: 'stages', from: 'finished', events: [] }))
  const preview = previewIn((await screenOf(story, 'rollback', 80)).text)
  expect(preview.split('\n').length, preview).toBeLessThanOrEqual(20)
  expect(preview.replaceAll(/\s+/g, ' ')).toMatch(/open connections from outside the cluster to Services.* break /)
})

test('a node that is not Ready comes first, and the table last, in the rollback and in status', async () => {
  const type = await after(
    'finished',
    'down:s1',
    'wait 60s',
    'rollback',
    'heal',
    'agents dial s1',
    'wait 100s',
    'down:a1 for 10s',
    'wait 100s',
  )
  const status = await type('status')
  expect(status).toMatch(/\n\na1 is not Ready, because its K3s runs without flannel\./)
  expect(status).toMatch(
    /run:\s+migrate\s+rollback\n\nnode .*\ns1 +none +running +no .*\ns2 +flannel +running +yes .*\ns3 .*\na1 +none +running +no .*\n$/,
  )
  const rollback = await type('rollback')
  expect(rollback).toMatch(/now +a1 is not Ready/)
  expect(rollback).toMatch(/\nnode .*\n(\w\d +flannel +running +yes +nothing\n){4}$/)
})

test.each([
  ['trial', [], /All nodes are on Cilium\.\n\nnode .*\n(\w\d +Cilium +running +yes +nothing\n){4}$/],
  ['trial', ['rollback'], /All nodes are on flannel\.\n\nnode .*\n(\w\d +flannel +running +yes +nothing\n){4}$/],
  [
    'finished',
    ['down:s1', 'k3s-fails:a1', 'wait 60s'],
    /\ns1 +unknown .*\ns2 +Cilium +running +yes .*\ns3 .*\na1 +Cilium +failing +no +start k3s-agent/,
  ],
  ['finished', ['down:s1', 'down:s2', 'wait 60s'], /etcd\s+has\s+no\s+quorum,\s+so\s+the\s+API\s+is\s+down/],
])('from %s with %j, status --nodes prints the table without a rollback', async (from, events, table) => {
  const status = await (await after(from, ...events))('status --nodes')
  expect(status).toMatch(table)
  expect(status).not.toContain('The rollback is not finished')
})

test('status lists before-switch and the ends of the stages', async () => {
  const story = new Story(await siteOf({ cluster: 'stages', from: 'finished', events: [] }))
  const stages = [...new Set(story.site.runs[0].of.plan.steps.flatMap(({ phaseId, stage }) => (stage ? phaseId : [])))]
  expect(stages.length).toBeGreaterThan(2)
  const { text } = await screenOf(story, 'status', 200)
  expect(text).toContain(`--to STEP\n  ${['before-switch', ...stages].join(', ')}\nTo list all checkpoints`)
})
