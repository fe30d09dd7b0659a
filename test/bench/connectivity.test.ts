import { expect, test } from 'vitest'
import { judgeConnectivity, judgeLeaseErrors } from '../../bench/gate/connectivity.ts'

const said = `[=] [cilium-test-1] Test [no-policies] [1/44]
  [-] Skipping Scenario [no-policies/pod-to-world] (skipped by user)
[=] [cilium-test-2] Skipping test [echo-ingress-l7] [2/44] (skipped by user)
[=] [cilium-test-2] Skipping test [multicast] [3/44] (Feature multicast-enabled is disabled)
[=] [cilium-test-3] Test [client-ingress-knp] [4/44]
[=] [cilium-test-1] Test [check-log-errors] [5/44]
`

test('the record names what ran, and why the rest did not', () => {
  const leftOut = {
    'needs an address outside the cluster': ['no-policies/pod-to-world'],
    'needs Envoy': ['echo-ingress-l7'],
    'Feature multicast-enabled is disabled': ['multicast'],
  }
  const ran = ['check-log-errors', 'client-ingress-knp', 'no-policies']
  expect(judgeConnectivity({ code: 0, said }, ['a line'])).toEqual({
    problems: [],
    figures: { connectivity: { ran, leftOut, excusedLogLines: ['a line'] } },
  })
})

test('a failure brings its report', () => {
  const { problems } = judgeConnectivity({ code: 1, said: `${said}Test Report\n1/3 tests failed` }, [])
  expect(problems).toEqual(['cilium connectivity test ended with 1:\nTest Report\n1/3 tests failed'])
})

test('a run that has skipped the policies is no pass', () => {
  const without = said.replace('Test [client-ingress-knp]', 'Skipping test [client-ingress-knp]')
  expect(judgeConnectivity({ code: 0, said: without }, []).problems).toEqual([
    'the test client-ingress-knp did not run',
  ])
})

test("the operator's missed lease is excused only while K3s restarts, and for 30 s afterwards", () => {
  const restarts = [{ fromMs: Date.parse('2026-01-01T10:01:00Z'), untilMs: Date.parse('2026-01-01T10:02:00Z') }]
  const problemsAt = (time: string, message = 'Error retrieving lease lock') =>
    judgeLeaseErrors(`2026-01-01T${time}.123456789Z level=error msg="${message}"\n`, restarts).problems.length
  expect(['10:00:59', '10:01:10', '10:02:29', '10:02:31'].map((time) => problemsAt(time))).toEqual([1, 0, 0, 1])
  expect(problemsAt('10:05:00', 'Leading the operator HA deployment')).toBe(0)
})
