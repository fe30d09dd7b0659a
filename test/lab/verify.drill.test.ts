import { renameSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { z } from 'zod'
import type { Lab } from '../../src/lab/lab.ts'
import { type Verified, verifiedSchema } from '../../src/report/json-reports.ts'
import { globals, u32 } from '../../standin/cilium/maps.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { type ClusterObject, objectsOf, onNode, serverOf } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'

// One cluster, migrated once. Faults are then planted, found, named and repaired, one after the other.
const name = 'ev-stat'
let lab: Lab
/** Made on flannel, and kept where `verify` does not look by itself. */
let baseline: string

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 2 })
  // Policies close its NodePort to clients outside, and `verify` would ask whether that is meant.
  await kubectl('-n data delete service web')
  const kept = z
    .object({ file: z.string() })
    .parse(JSON.parse(await mustMigrate(lab, 'baseline', '--duration', '20s', '--json')))
  baseline = `${lab.stateDir}/before.json`
  renameSync(kept.file, baseline)
  await mustMigrate(lab, 'run', '--yes')
})
afterAll(() => takeDown(name))

async function verify(...args: string[]): Promise<{ code: number; verified: Verified }> {
  const { code, stdout, stderr } = await migrate(lab, ['verify', '--json', ...args])
  if (stdout === '') throw new Error(`migrate verify ended with ${code}: ${stderr}`)
  return { code, verified: verifiedSchema.parse(JSON.parse(stdout)) }
}

/** The workload's egress policies name pods, so under Cilium they no longer allow host ports. The plan says so. */
const foretold = 'foretold-paths'

const shown = ({ findings }: Verified) =>
  findings
    .filter(({ id, level }) => level !== 'fine' && id !== foretold)
    .map(({ level, title, detail }) => `${level}: ${title}: ${detail}`)

async function expectClean(): Promise<void> {
  const found = () => verify().then(({ code, verified }) => ({ code, shown: shown(verified) }))
  await expect.poll(found, { interval: 1_000 }).toEqual({ code: 0, shown: [] })
}

const podSchema = z.looseObject({ spec: z.looseObject({ nodeName: z.string() }) })

/** A pod of the workload, by its namespace and the label `app`. */
async function podOf(namespace: string, app: string): Promise<{ pod: string; node: string }> {
  const isIt = ({ kind, metadata }: ClusterObject) =>
    kind === 'Pod' && metadata.namespace === namespace && metadata.labels?.app === app
  const pod = (await objectsOf(lab)).find(isIt)
  if (!pod) throw new Error(`there is no pod of ${namespace}/${app}`)
  return { pod: pod.metadata.name, node: podSchema.parse(pod).spec.nodeName }
}

const sandbox = (namespace: string, pod: string) =>
  `id=$(k3s crictl pods -q --state Ready --namespace ${namespace} --name ${pod} | head -n 1); [ -n "$id" ]`

/** A script inside the pod's network namespace. */
async function inPod(namespace: string, app: string, script: string): Promise<void> {
  const { pod, node } = await podOf(namespace, app)
  await onNode(
    lab,
    node,
    `set -e
${sandbox(namespace, pod)}
netns=$(k3s crictl inspectp -o json "$id" | grep -o '/[a-z/]*netns/[^"]*' | head -n 1)
nsenter --net="$netns" sh -e <<'END'
${script}
END
`,
  )
}

/** Behind the back of all policies, in the namespace's pod `web`. `match` may name its `$router`. */
const dropInPod = (namespace: string, match: string) =>
  inPod(
    namespace,
    'web',
    `router=$(ip route show default | cut -d ' ' -f 3)
nft -f - <<NFT
table inet planted {
  chain ingress {
    type filter hook input priority -10
    ${match} drop
  }
}
NFT`,
  )

const agentState = z.object({ endpoints: z.array(z.object({ id: z.number(), 'k8s-pod-name': z.string().optional() })) })

/** An entry of the policy map that lets everybody in, behind the agent's back. */
async function letAllIn(namespace: string, app: string, verb: 'update' | 'delete'): Promise<void> {
  const { pod, node } = await podOf(namespace, app)
  const { endpoints } = agentState.parse(JSON.parse(await onNode(lab, node, 'cat /run/cilium/state/endpoints.json')))
  const endpoint = endpoints.find((one) => one['k8s-pod-name'] === pod)
  if (!endpoint) throw new Error(`${pod} has no endpoint`)
  const key = [72, endpoint.id, 0, 0].map(u32).join('').replace(/../g, ' $&')
  const value = verb === 'update' ? 'value 0 0 0 0' : ''
  await onNode(
    lab,
    node,
    `/usr/lib/migrate-lab/bin/bpftool map ${verb} pinned ${globals}/cilium_policy key hex${key} ${value}`,
  )
}

const kubectl = (...args: string[]) => onNode(lab, serverOf(lab), `k3s kubectl ${args.join(' ')}`)

/** The bridge plugin as flannel has it called, in place of Cilium's, whose agent repairs the configuration at once. */
const oldPlugin = `#!/bin/sh
cat >/dev/null
echo '${JSON.stringify({
  cniVersion: '0.3.1',
  name: 'cbr0',
  type: 'bridge',
  ipam: { type: 'host-local', subnet: '10.42.77.0/24', routes: [{ dst: '0.0.0.0/0' }] },
})}' | exec /var/lib/rancher/k3s/data/cni/bridge
`

/** Recreates a pod as it would have been before. */
async function leaveOnOldNetwork(): Promise<void> {
  const { pod, node } = await podOf('edge', 'cli')
  await onNode(
    lab,
    node,
    `set -e
mv /opt/cni/bin/cilium-cni /opt/cni/bin/kept
cat > /opt/cni/bin/cilium-cni <<'END'
${oldPlugin}
END
chmod 755 /opt/cni/bin/cilium-cni
${sandbox('edge', pod)}
k3s crictl stopp "$id"
for _ in $(seq 60); do
  ${sandbox('edge', pod)} && k3s crictl inspectp -o json "$id" | grep -q '"ip": *"10\\.42\\.77\\.' && break
  sleep 0.5
done
mv /opt/cni/bin/kept /opt/cni/bin/cilium-cni
k3s crictl inspectp -o json "$id" | grep '"ip": *"10\\.42\\.77\\.' || { k3s kubectl get events -n edge 2>&1 | tail -n 5; exit 1; }
`,
  )
}

async function moveToNewNetwork(): Promise<void> {
  const { pod, node } = await podOf('edge', 'cli')
  await onNode(
    lab,
    node,
    `set -e
${sandbox('edge', pod)}
k3s crictl stopp "$id"
rm -rf /var/lib/cni/networks
ip link delete cni0
`,
  )
}

const plants: {
  what: string
  plant: () => Promise<unknown>
  repair: () => Promise<unknown>
  title: string
  detail: RegExp
}[] = [
  {
    what: 'leftover FLANNEL-POSTRTG on one node',
    plant: () =>
      onNode(
        lab,
        'a1',
        'iptables -w 10 -t nat -N FLANNEL-POSTRTG && iptables -w 10 -t nat -A POSTROUTING -m comment --comment "flanneld masq" -j FLANNEL-POSTRTG',
      ),
    repair: () =>
      onNode(
        lab,
        'a1',
        'iptables -w 10 -t nat -D POSTROUTING -m comment --comment "flanneld masq" -j FLANNEL-POSTRTG && iptables -w 10 -t nat -X FLANNEL-POSTRTG',
      ),
    title: 'nothing of flannel and kube-router is left',
    detail: /flannel/,
  },
  {
    what: 'a hostPort that leads nowhere',
    plant: () =>
      onNode(
        lab,
        'a2',
        'iptables -w 10 -t nat -I PREROUTING -p tcp --dport 9100 -j DNAT --to-destination 10.52.250.9:8080',
      ),
    repair: () =>
      onNode(
        lab,
        'a2',
        'iptables -w 10 -t nat -D PREROUTING -p tcp --dport 9100 -j DNAT --to-destination 10.52.250.9:8080',
      ),
    title: 'host ports answer',
    detail: /worked before and do not work now: host port of edge\/probe-\w+ at 192\.168\.77\.22:9100 \(/,
  },
  {
    what: 'DNS broken for one namespace',
    plant: () => dropInPod('data', 'meta l4proto { tcp, udp } th sport 53'),
    repair: () => inPod('data', 'web', 'nft delete table inet planted'),
    title: 'the cluster DNS answers pods of every namespace',
    detail: /kube-dns:53 \([^)]*from data\/web-/,
  },
  {
    what: 'a policy not enforced',
    plant: () => letAllIn('pay', 'web', 'update'),
    repair: () => letAllIn('pay', 'web', 'delete'),
    title: 'connections that policies forbid fail',
    detail: /Policies are not enforced, and forbidden connections work: .*-> pay\/web-/,
  },
  {
    what: 'a policy enforced too much',
    plant: () => dropInPod('shop', 'ip saddr != $router tcp dport 8080'),
    repair: () => inPod('shop', 'web', 'nft delete table inet planted'),
    title: 'connections that policies allow work',
    detail: /shop\/web-.*\(timeout from /,
  },
  {
    what: 'MTU too large across nodes',
    plant: () => onNode(lab, 's1', 'iptables -w 10 -I INPUT -p udp --dport 8473 -m length --length 1400:65535 -j DROP'),
    repair: () =>
      onNode(lab, 's1', 'iptables -w 10 -D INPUT -p udp --dport 8473 -m length --length 1400:65535 -j DROP'),
    title: 'large packets arrive on other nodes',
    detail: /large packets to s1 \(lost from a1, a2\)/,
  },
  {
    what: 'one pod left on the old network',
    plant: leaveOnOldNetwork,
    repair: moveToNewNetwork,
    title: 'every pod is on Cilium',
    detail: /1 pods are still on the old network \(edge\/cli-/,
  },
]

test('after the migration verify finds only what the plan said', async () => {
  const { code, verified } = await verify()
  expect(verified.findings.filter(({ id }) => id === foretold)).toMatchObject([
    { level: 'warns', detail: expect.stringContaining('an egress policy that allows a pod') },
  ])
  expect(shown(verified)).toEqual([])
  expect(code).toBe(0)
})

test.each(plants)(
  '$what: found, named, and no longer found after the repair',
  async ({ plant, repair, title, detail }) => {
    await plant()
    const { code, verified } = await verify()
    const found = verified.findings.filter((one) => one.title === title && one.level === 'blocks')
    expect(found.map((one) => one.detail).join('; '), shown(verified).join('\n')).toMatch(detail)
    expect(code).toBe(5)
    await repair()
    await expectClean()
  },
)

test('a policy that the owner has tightened is named, and is not worse', async () => {
  await kubectl('-n data get networkpolicy web-egress-dns -o json > /root/web-egress-dns.json')
  await kubectl('-n data delete networkpolicy web-egress-dns')
  const { code, verified } = await verify()
  expect(shown(verified)).toContainEqual(
    expect.stringMatching(
      /^warns: .*data\/web-.*After a change that you made, NetworkPolicies forbid that traffic: data\/default-deny/,
    ),
  )
  expect(code).toBe(0)
  await kubectl('apply -f /root/web-egress-dns.json')
  await expectClean()
})

test('compared with the baseline no pair is worse, and refused connections are now dropped', async () => {
  const { code, verified } = await verify('--baseline', baseline, '--duration', '20s')
  const { compared } = verified
  expect(compared?.verdicts.worse, JSON.stringify(compared?.pairs.slice(0, 3))).toBe(0)
  expect(compared?.verdicts['changed-kind']).toBeGreaterThan(3)
  expect(compared?.verdicts['not-comparable']).toBe(0)
  expect(compared?.failures?.change).not.toBe('worse')
  expect(shown(verified)).toEqual([])
  expect(code).toBe(0)
})
