import { afterAll, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { components } from '../../src/lab/components.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { accept } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { traces } from './support/traces.ts'
import { fewPods, wrongWays } from './support/vm/few-pods.ts'

// A node boots in the trial, and takes longer to compile the pods' program than the 90 s that a starting pod waits.
const name = 'real-slow'
let lab: Lab
let operator: Operator

/** It edits the unpacked image of Cilium, so it outlasts a boot. */
const slowDownCompiler = `set -e
for clang in /var/lib/rancher/k3s/agent/containerd/*/snapshots/*/fs/usr/local/bin/clang; do
  mv "$clang" "$clang.real"
  cat > "$clang" <<'END'
#!/bin/sh
case "$*" in *bpf_lxc.c*) sleep 100 > /dev/null 2>&1 ;; esac
exec "$0.real" "$@"
END
  chmod +x "$clang"
done`

beforeAll(async () => {
  lab = await freshLab({ name, servers: 1, agents: 1, twin: fewPods, disabled: components, say: console.log })
  operator = await operatorOf(lab)
  await operator.init({ podCidr: 'keep' })
  accept(operator, 'bandwidth-limit:few/door')
  await operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
})
afterAll(() => takeDown(name))

test('its pods start with their policies, and the agent has only their endpoints', async () => {
  await onNode(lab, 'a1', slowDownCompiler)
  await power(name, 'a1', 'off')
  await power(name, 'a1', 'on')
  await expect.poll(() => wrongWays(lab), { interval: 5_000, timeout: 600_000 }).toEqual([])
  expect(await kubectl(lab, '-n few get events')).toContain("has not built the pod's endpoint in time")
  const endpoints = await onNode(lab, 'a1', 'curl -sSf --unix-socket /run/cilium/cilium.sock localhost/v1/endpoint')
  expect(endpoints).toContain('guarded')
  expect(endpoints).not.toContain('placeholder')
})

test('the rollback leaves nothing', async () => {
  await operator.must('rollback', '--yes')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})
