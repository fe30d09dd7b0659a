import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, onTestFinished, test } from 'vitest'
import { handDownControllers } from '../../src/lab/cgroups.ts'
import { causeIn } from '../../src/lab/k3s-failure.ts'

test('with cgroup v2, the nodes get the controllers that systemd keeps back', () => {
  const tree = mkdtempSync(`${tmpdir()}/cgroup-`)
  onTestFinished(() => rmSync(tree, { recursive: true }))
  writeFileSync(`${tree}/cgroup.controllers`, 'cpuset cpu io memory hugetlb pids\n')
  writeFileSync(`${tree}/cgroup.subtree_control`, 'cpu memory pids\n')
  handDownControllers(tree)
  expect(readFileSync(`${tree}/cgroup.subtree_control`, 'utf8')).toBe('cpu memory pids\n+cpuset\n')
})

test("the excerpt of K3s' log has the first failure's error, however much follows it", () => {
  const cause = 'time="x" level=fatal msg="failed to find cpuset cgroup (v2)"'
  const noise = Array.from({ length: 200 }, (_, at) => `goroutine ${at}`)
  const log = [cause, ...noise, "k3s.service: Failed with result 'exit-code'.", 'level=fatal msg="address in use"']
  expect(causeIn(log.join('\n'))).toEqual([cause, ...noise.slice(-4)])
})
