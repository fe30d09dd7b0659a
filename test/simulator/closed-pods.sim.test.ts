/** The way back is tried before the switch, and a rollback says which pods are closed, or were opened without their policies. */
import { expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { screenOf } from '../docs/excerpts/screen.ts'
import { carriersOf } from './sick/new-pods.ts'
import { flannelSite } from './sick/sites.ts'
import { Story } from './sick/story.ts'

const beforeSwitch = flannelSite(1, false)
expect(await beforeSwitch.type('run --until proved')).toBeNull()
const inTrial = beforeSwitch.fork()
expect(await inTrial.type('resume --until trial')).toBeNull()

test("no pod is switched while a node does not find a policy in kube-router's rules", async () => {
  const site = beforeSwitch.fork()
  site.state.nodes.a1.handover.unprotected = ['shop/db']
  const { code, error } = await site.exit('resume')
  expect(error).toMatch(/no node was switched.*on a1, they lack those of shop\/db.*Restart K3s on a1/s)
  expect([code, ...new Set(Object.values(site.state.nodes).flatMap(carriersOf))]).toEqual([exitCodes.failed, 'flannel'])
})

test('a node whose flannel has other routes than a rollback would restore gets no keeper', async () => {
  const site = flannelSite(1, false)
  expect(await site.type('run --until decision')).toBeNull()
  const { a1 } = site.state.nodes
  a1.routes = a1.routes.map((route) => route.replace(/ via \S+ dev flannel\.1.*/, ' via 192.0.2.9 dev eth0'))
  expect(await site.type('resume')).toMatch(
    /flannel has other routes.* via 192.0.2.9 dev eth0, not via .* dev flannel.1/,
  )
  expect(a1.handover).toBeUndefined()
})

test.each(['rollback --to before-switch --yes', 'rollback --yes'])(
  '%s names a pod that was opened because its time was up',
  async (line) => {
    const story = new Story(inTrial.fork())
    story.site.state.nodes.a1.handover.lines = ['opened shop/db']
    const { text } = await screenOf(story, line, 400)
    expect(story.site.thrown, text).toBeUndefined()
    expect(text).toContain("a1 did not find the policies of shop/db in kube-router's rules within 30 s")
  },
)

test('a switch back has something left to do while a pod is closed, and ends when that opens', async () => {
  const story = new Story(inTrial.fork())
  const { state, simulation } = story.site
  const pod = state.pods.find((one) => one.node === 'a1' && !one.hostNetwork && one.status.ip)
  const { handover } = state.nodes.a1
  handover.lines = [`closed ${pod.status.ip}`]
  const { text } = await screenOf(story, 'rollback --to before-switch --yes', 400)
  expect(story.site.thrown, text).toMatchObject({ exitCode: exitCodes.stopped })
  expect(text).toContain(`New connections of ${pod.namespace}/${pod.name} are dropped on a1`)
  expect(text).toMatch(/^a1 +flannel +running +yes +repeat the rollback$/m)

  simulation.wakeAfter(20_000, () => delete handover.lines)
  expect(await story.site.type('rollback --to before-switch')).toBeNull()
  expect(handover.lines).toBeUndefined()
})
