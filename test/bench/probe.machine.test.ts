import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { startProbe } from '../../bench/in-place/probe.ts'
import { openNamespace, within } from './namespace.ts'

test('a path can make its sockets in the cgroup of its client, and leaves no process there', async () => {
  const pod = await openNamespace()
  const file = pod.argv[1].replace('--net=', '')
  const name = `probe-test-${process.pid}`
  const cgroup = `${/^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/self/mounts', 'utf8'))[1]}/${name}`
  const members = () => readFileSync(`${cgroup}/cgroup.procs`, 'utf8').split('\n').filter(Boolean)
  mkdirSync(cgroup)
  onTestFinished(async () => {
    pod.close()
    await expect.poll(members).toEqual([])
    rmdirSync(cgroup)
  })
  writeFileSync(`${cgroup}/cgroup.procs`, file.split('/')[2])
  within(pod.argv, ['ip', 'link', 'set', 'lo', 'up'])

  const probe = startProbe()
  const path = (kind: string, address: string, more = {}) => ({ kind, from: 'pod', address, port: 7700, ...more })
  const paths = {
    fresh: path('connect', '127.0.0.2', { isInCgroup: true }),
    inside: path('held', '127.0.0.3', { isInCgroup: true }),
    outside: path('held', '127.0.0.4'),
  }
  probe.want({ pod: file }, paths)
  const answered = (id: string) => probe.recorded.attempts.get(id)?.some(({ answerMs }) => answerMs !== null)
  await expect.poll(() => Object.keys(paths).every(answered)).toBe(true)
  const [inside, outside] = ['127.0.0.3', '127.0.0.4'].map((to) =>
    within(pod.argv, ['ss', '-tnH', '--cgroup', 'dst', to]),
  )
  await probe.stop()
  expect(inside).toContain(name)
  expect(outside).toMatch(/^ESTAB/)
  expect(outside).not.toContain(name)
  await expect.poll(members).toHaveLength(1)
})
