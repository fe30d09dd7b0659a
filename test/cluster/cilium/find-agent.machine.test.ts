import { describe, expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'
import { agentFamily } from '../../../src/cluster/cilium/degraded.ts'
import { about, answered } from '../../collect/sections.ts'
import { onContainerHost } from '../../support/containers.ts'
import { userlands } from '../host/userlands.ts'

const source = (path: string) => shellFile(import.meta.url, `../../../src/${path}`)

/** They start first, so they have the lower pids. Their ids come first too. */
const namesakes = `
start a1 tenant
start a2 kube-system-2
start a3 tenant '"x":"{\\"io.kubernetes.cri.sandbox-namespace\\":\\"kube-system\\"}",'
start a4 tenant '"x\\",\\"io.kubernetes.cri.sandbox-namespace":"kube-system",'
start a5 tenant '"io.kubernetes.cri.sandbox-namespace":"kube-system",'
# The agent of a cluster inside a pod: the node's runtime knows only that pod's container.
start a6 ci; bundle a6 ci runner $pid
# Another container of kube-system.
start a7 kube-system; bundle a7 kube-system lb-tcp-80 $pid
# An agent that ended while containerd was stopped. A namesake has its pid.
start a8 tenant; bundle a0 kube-system cilium-agent $pid
`
const agent = 'start f1 kube-system'

describe("among namesakes of Cilium's agent", () => {
  test.each(userlands)('only the agent is found, with $name', ({ into }) => {
    const said = onContainerHost(
      `mkdir /mnt/userland; ${into('/mnt/userland')}
look() { PATH=/mnt/userland:$PATH /usr/bin/env sh -euc "$SCRIPT"'
if find_agent; then echo "$agent_id $agent_pid"; else echo none; fi'; }
look; ${namesakes} look; ${agent}; look; echo $pid`,
      { SCRIPT: source('cluster/cilium/find-agent.sh') },
    ).split('\n')
    expect(said.slice(0, 3)).toEqual(['none', 'none', `f1 ${said[3]}`])
  })

  test('a rollback ends only the agent', () => {
    const said = onContainerHost(
      `${namesakes}namesake=$pid\n${agent}\nsh -c "$SCRIPT"; wait $pid || echo $?; kill -0 $namesake && echo runs`,
      { SCRIPT: source('changes/cleanup/end-agent.sh') },
    )
    expect(said.trim().split('\n')).toEqual(['137', 'runs'])
  })

  test.each([
    ['only the agent', agent, ['f1']],
    ['nobody while it is down', '', []],
  ])('endpoints are read from %s', (_, start, entered) => {
    const k3s = `printf '#!/bin/sh\\ncase $2 in ps) echo a1 ;; exec) echo $4 >> /run/ran ;; esac\\n' > /mnt/bin/k3s; chmod +x /mnt/bin/k3s`
    const said = onContainerHost(`${namesakes}${start}\n${k3s}\nsh -c "$SCRIPT" || :; sort -u /run/ran`, {
      SCRIPT: `pace=1; emit() { shift; "$@"; }\n${source('cluster/policies/read-endpoints.sh')}`,
    })
    expect(said.split('\n').filter(Boolean)).toEqual(entered)
  })
})

test("of the agent's table of health, only the header and the degraded parts are sent", () => {
  const table = `Level      Module                           Component                 Message             Error
OK         agent.controlplane.daemon        job-sync-hostips          Running
Degraded   agent.controlplane.envoy-proxy   timer-job-version-check   timer job errored   signal: aborted
Stopped    agent.datapath.mtu               job-mtu-updater           Degraded`
  const k3s = `printf '#!/bin/sh\\n[ "$4" = f1 ] && echo "$TABLE"\\n' > /mnt/bin/k3s; chmod +x /mnt/bin/k3s`
  const said = onContainerHost(`${namesakes}${agent}\n${k3s}\nsh -c "$SCRIPT"`, {
    SCRIPT: `pace=1; emit() { shift; "$@"; }\n${source('cluster/cilium/read-agent.sh')}`,
    TABLE: table,
  })
  expect(agentFamily.parse(answered({ 'agent.degraded': said }), about)).toEqual({
    degraded: [
      { part: 'agent.controlplane.envoy-proxy', why: 'timer-job-version-check: timer job errored: signal: aborted' },
    ],
  })
})
