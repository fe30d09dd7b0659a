import { expect, test } from 'vitest'
import type { PodFailures } from '../../../src/access/kube/pod-failures.ts'
import { startFailure } from '../../../src/cluster/cilium/start-failure.ts'

const at = (seconds: number) => new Date(seconds * 1000).toISOString()
const warned = (reason: string, message: string, count: number, seconds: number): PodFailures => ({
  ended: [],
  warnings: [{ reason, message, count, firstTimestamp: at(0), lastTimestamp: at(seconds) }],
})
/** The verdict when the last of these attempts is new. */
const after = (reason: string, message: string, count = 7, seconds = 32) =>
  startFailure(warned(reason, message, count, seconds), {
    forMs: 40_000,
    restarts: 0,
    before: warned(reason, message, count - 1, 0),
  })

const noSecret = 'MountVolume.SetUp failed for volume "cilium-ipsec-secrets" : secret "cilium-ipsec-keys" not found'
const pull = 'Failed to pull image "a.test/b:1": failed to pull and unpack image "a.test/b:1":'

test.each([
  ['FailedMount', noSecret],
  ['FailedMount', 'MountVolume.SetUp failed for volume "x" : hostPath type check failed: /x is not a directory'],
  ['Failed', 'Error: configmap "x" not found'],
  ['Failed', "Error: couldn't find key x in Secret kube-system/x"],
  ['Failed', `${pull} failed to resolve reference "a.test/b:1": a.test/b:1: not found`],
  ['FailedCreatePodSandBox', 'Failed to create pod sandbox: no runtime for "x" is configured'],
  ['ErrImageNeverPull', 'Container image "b" is not present with pull policy of Never'],
])('%s ends the wait when it repeats: %s', (reason, message) => {
  expect(after(reason, message)?.because).toBe(`Kubernetes has tried 7 times, and says: ${message}`)
  expect(after(reason, message, 2, 300)).toBeNull()
  expect(after(reason, message, 6, 16)).toBeNull()
})

test.each([
  ['FailedMount', 'MountVolume.SetUp failed for volume "x" : failed to sync secret cache: timed out waiting'],
  ['FailedMount', 'MountVolume.SetUp failed for volume "x" : object "kube-system"/"x" not registered'],
  ['Failed', `${pull} failed to copy: unexpected EOF`],
  ['Failed', 'Error: context deadline exceeded'],
  ['Failed', 'Error: ImagePullBackOff'],
  ['Unhealthy', 'Startup probe failed: connection refused'],
  ['constructor', noSecret],
])('%s may pass, however often it repeats: %s', (reason, message) => {
  expect(after(reason, message, 50, 900)).toBeNull()
})

test('an event that no longer repeats may be of a cause that is repaired', () => {
  const now = warned('FailedMount', noSecret, 9, 128)
  for (const before of [undefined, now]) expect(startFailure(now, { forMs: 90_000, restarts: 0, before })).toBeNull()
})

const ended = (end: object, watched = {}) =>
  startFailure(
    { ended: [{ container: 'agent', restarts: 2, exitCode: 1, reason: 'Error', message: '', ...end }], warnings: [] },
    { forMs: 30_000, restarts: 2, ...watched },
  )

test('the third crash ends the wait, and comes with the errors of its log', () => {
  expect(ended({ message: 'level=info msg=a\nlevel=fatal msg=b password=hunter2\nlevel=info msg=c\n' })).toEqual({
    because: 'Its container agent has ended 3 times (Error, exit code 1)',
    log: ['level=fatal msg=b password=***'],
  })
  expect(ended({ exitCode: 137, reason: 'OOMKilled' })?.because).toContain('OOMKilled')
})

test('a line that the kubelet has cut is not quoted', () => {
  expect(ended({ message: `en=hunter2 level=fatal\n${'a\n'.repeat(1_020)}` })?.log).toEqual(['a'])
})

test.each([
  ['it has restarted once', { restarts: 1 }, {}],
  ['its other crashes were before the wait', { restarts: 9 }, { restarts: 1 }],
  ['all happened within seconds', {}, { forMs: 16_000 }],
  ['it was too slow for its probes', { exitCode: 137 }, {}],
  ['it is an init container that has succeeded at last', { exitCode: 0, reason: 'Completed' }, {}],
])('a container may still start if %s', (_why, end, watched) => {
  expect(ended(end, watched)).toBeNull()
})
