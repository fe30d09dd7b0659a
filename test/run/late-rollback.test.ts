/** What the owner has added since a move began stops its rollback after the commit, until they accept its loss. */
import { describe, expect, test } from 'vitest'
import { ciliumPolicy, ciliumRulesOf } from '../../src/access/kube/cilium-policy.ts'
import { bandwidthLimit } from '../../src/access/kube/facts.ts'
import { poolsCreated } from '../../src/changes/load-balancer/pools.ts'
import { ciliumInstalled } from '../../src/changes/release/installed.ts'
import { ciliumValuesSet } from '../../src/changes/release/values-set.ts'
import { k3sFlags } from '../../src/cluster/k3s/flags.ts'
import { linesOf } from '../../src/engine/gate-step.ts'
import { type Effect, isBlocking } from '../../src/engine/model.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { moveStartToKeep } from '../../src/rollback/take-over/move-start.ts'
import { checkRollback } from '../../src/run/rollback-checks.ts'
import { watchNamespace } from '../../src/traffic/probes/representatives.ts'
import { pod, policy } from '../runbooks/spoiled.ts'
import { onCilium, onFlannel } from '../support/hosts.ts'
import { judged } from '../support/rules.ts'
import { someInventory } from '../support/some-facts.ts'

type Edit = (facts: Facts) => unknown
const nothing: Edit = () => {}
const inTrial: Effect[] = ['switches-back']
const committed: Effect[] = [...inTrial, 'undoes-commit']

/** What the undo of these operations does. */
const undoEffects = {
  [poolsCreated.name]: ['deletes-pools'],
  [k3sFlags.name]: ['restores-flags', 'restarts-k3s'],
  [ciliumInstalled.name]: ['uninstalls-cilium'],
  [ciliumValuesSet.name]: ['restores-values'],
  'pods.way-back': ['restarts-pods-back'],
}

/** What blocks the rollback, with its names. Empty: nothing. @param move operations, or effects */
async function refusal(
  before: Edit,
  since: Edit,
  { finished = 'done', hasFailed = false, move = committed, accept = [], more = [], change = {}, down = [] } = {},
): Promise<string> {
  const [facts, now] = [onFlannel(), onCilium({ tunnelPort: 8473 })]
  before(facts)
  since(now)
  const operations = [...move, ...more]
  const reader = {
    read: async (families, _, known) => ({
      ...known,
      ...Object.fromEntries(families.flatMap((one) => (one in now ? [[one, now[one]]] : []))),
      nodes: now.nodes,
    }),
  }
  const run = {
    inventory: { ...someInventory, accept },
    plan: { steps: operations.map((operation) => ({ stepId: operation, operation, tasks: [] })) },
    declared: (id) => ({ undoEffects: () => undoEffects[id] ?? [id] }),
    facts,
    reader,
    clock: { nowMs: () => 0 },
  }
  const intents = operations.map((stepId) => ({
    stepId,
    target: stepId === 'pods.way-back' ? 's1' : 'cluster',
    change,
  }))
  const steps = new Map([['last', { tasks: new Map([['cluster', { intents }]]) }]])
  const state = { finished, direction: 'forward', checkpoints: hasFailed ? [] : ['last'], steps }
  return linesOf((await checkRollback(run, state, intents, down, null)).filter(isBlocking)).join('\n')
}

const toAnywhere = policy({
  podSelector: {},
  policyTypes: ['Egress'],
  egress: [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }],
})
const rules =
  (...lines: string[]): Edit =>
  ({ nodes: { s1 } }) => {
    s1.network.links[0].addresses = ['192.168.77.11/24']
    const text = lines.map((line) => `-A INPUT ${line} -j DROP\n`).join('')
    s1.netfilter.rulesets['ip-nft'] = `*filter\n:INPUT ACCEPT [0:0]\n${text}COMMIT\n`
  }
const closing = (...ports: number[]) => rules(...ports.map((port) => `-p udp -m udp --dport ${port}`))
const withoutServiceLb: Edit = ({ nodes }) => {
  for (const { k3s } of Object.values(nodes))
    k3s.flags['disable+'] = { value: 'servicelb', from: '/etc/rancher/k3s/config.yaml' }
}
const pooled =
  (ofClass: string | null, metalLb = null): Edit =>
  (facts) => {
    const web = { namespace: 'shop', name: 'new', labels: {}, class: ofClass, addresses: ['192.168.77.240'] }
    facts.balancers = { error: null, services: [web], metalLb, pools: [{ name: 'lan', ours: false }] }
    withoutServiceLb(facts)
  }

const limited: Edit = (facts) => {
  pod({ name: 'upload', ownNetwork: [bandwidthLimit] })(facts)
  facts.kube.cilium.chart.values += '\nbandwidthManager: { enabled: true }\n'
}

describe.each<[string, Edit, Edit]>([
  ['policy-opens:shop/p', nothing, toAnywhere],
  ['outside -> open:nodes:8472/udp', closing(8472, 8473), closing(8473)],
  ['firewall-rule:iptables-nft_-t_filter_-A_INPUT_-i_lxc+_-j_DROP', nothing, rules('-i lxc+')],
  ['address-ends:shop/new', nothing, pooled(null)],
  ['bandwidth-limit:shop/upload', nothing, limited],
])('%s', (name, before, since) => {
  test('blocks until it is accepted', async () => {
    expect(await refusal(before, since)).toContain(name)
    expect(await refusal(before, since, { accept: [name] })).toBe('')
  })

  test('blocks the rollback of an unfinished move after the commit, but not in the trial', async () => {
    expect(await refusal(before, since, { finished: null })).toContain(name)
    const early = { finished: null, move: inTrial, more: [ciliumInstalled.name], change: { before: null } }
    const onTrial: Edit = (facts) => {
      since(facts)
      facts.nodes = onFlannel().nodes
    }
    expect(await refusal(before, onTrial, early)).toBe('')
  })
})

test.each([nothing, toAnywhere, closing(8473), rules('-i lxc+')])(
  'what was so before does not block: %#',
  async (edit) => {
    expect(await refusal(edit, edit)).toBe('')
  },
)

test("a load balancer that comes back serves its addresses, but not for Services of Cilium's class", async () => {
  const more = ['balancer.metallb-off']
  const switchedOff = { speaker: { isOff: true }, pools: [{ addresses: ['192.168.77.240/30'] }] }
  expect(await refusal(nothing, pooled(null, switchedOff), { more })).toBe('')
  expect(await refusal(nothing, pooled('io.cilium/l2-announcer', switchedOff), { more })).toContain(
    'address-ends:shop/new',
  )
})

test("a newer Service blocks if its address is in none of MetalLB's pools", async () => {
  const metalLb = { speaker: { isOff: true }, pools: [{ addresses: ['192.168.77.200/30'] }] }
  const said = await refusal(nothing, pooled(null, metalLb), { more: ['balancer.metallb-off'] })
  expect(said).toContain('address-ends:shop/new')
})

describe('when ServiceLB comes back', () => {
  const edits = [{ key: 'disable+', value: 'servicelb' }]
  const stage = {
    move: [],
    more: [poolsCreated.name, k3sFlags.name],
    change: { files: [{ path: '/etc/rancher/k3s/config.yaml', edits }] },
  }
  const balanced =
    (ports: Record<string, number>): Edit =>
    (facts) => {
      facts.kube.services = Object.entries(ports).map(([name, port], at) => ({
        namespace: 'shop',
        name,
        type: 'LoadBalancer',
        ports: [{ protocol: 'TCP', port }],
        addresses: [`192.168.77.24${at}`],
      }))
      const services = facts.kube.services.map((one) => ({ ...one, labels: {}, class: null }))
      facts.balancers = { error: null, services, metalLb: null, pools: [{ name: 'lan', ours: true }] }
    }
  const names = async (ports: Record<string, number>, accept: string[] = []) => {
    const said = await refusal(balanced({ old: 443 }), balanced(ports), { ...stage, accept })
    return [...new Set(said.match(/address-\w+:shop\/\w+/g))]
  }

  test('a Service that the run has moved does not block', async () => {
    expect(await names({ old: 443 })).toEqual([])
  })

  test('a newer Service blocks until its move is accepted', async () => {
    expect(await names({ old: 443, new: 5432 })).toEqual(['address-moves:shop/new'])
    expect(await names({ old: 443, new: 5432 }, ['address-moves:shop/new'])).toEqual([])
  })

  test('each Service that shares a port with it may lose its address', async () => {
    const ends = ['address-ends:shop/old', 'address-ends:shop/new']
    expect(await names({ old: 443, new: 443 }, ['address-moves:shop/new'])).toEqual(ends)
  })
})

describe('without kube-router before the move', () => {
  const name = 'policy-opens:shop/p'
  const denying = policy({ podSelector: {}, policyTypes: ['Ingress'] })
  const switchedOff: Edit = ({ nodes }) => {
    for (const { k3s } of Object.values(nodes)) k3s.flags['disable-network-policy'] = { value: 'true', from: 'x' }
  }
  const withoutRules: Edit = ({ nodes }) => {
    for (const { netfilter } of Object.values(nodes)) netfilter.rulesets = {}
  }

  test.each([switchedOff, withoutRules])('every newer policy blocks until it is accepted: %#', async (before) => {
    expect(await refusal(before, nothing)).toBe('')
    expect(await refusal(before, denying)).toContain(name)
    expect(await refusal(before, denying, { accept: [name] })).toBe('')
  })

  test("the policy of migrate's own watch does not block", async () => {
    const watched: Edit = (facts) => {
      denying(facts)
      facts.kube.policies.at(-1).namespace = watchNamespace
    }
    expect(await refusal(switchedOff, watched)).toBe('')
  })

  test('a take-over, whose facts lack the rules, goes by the former flag', async () => {
    const takenOver = (facts) => [withoutRules(facts), Object.assign(facts, { moveStart: {} })]
    expect(await refusal(takenOver, denying)).toBe('')
  })

  /** @param atStart edits the facts from which the first machine made the servers' record */
  const takenOverFrom =
    (...atStart: Edit[]): Edit =>
    (facts) => {
      const first = onFlannel()
      for (const edit of atStart) edit(first)
      const start = moveStartToKeep({ facts: first, inventory: someInventory }, first.nodes.s1)
      withoutRules(facts)
      facts.moveStart = { s1: { ...start, release: undefined } }
    }

  test('a take-over learns from the record that kube-router had no rules, and asks only about newer policies', async () => {
    expect(await refusal(takenOverFrom(withoutRules), denying)).toContain(name)
    expect(await refusal(takenOverFrom(withoutRules), denying, { accept: [name] })).toBe('')
    expect(await refusal(takenOverFrom(withoutRules, denying), denying)).toBe('')
    expect(await refusal(takenOverFrom(), denying)).toBe('')
  })

  test("a take-over does not record that the move has removed kube-router's rules", () => {
    const facts = Object.assign(onFlannel(), { moveStart: {} })
    withoutRules(facts)
    expect(moveStartToKeep({ facts, inventory: someInventory }, facts.nodes.s1)).not.toHaveProperty('unenforced')
  })
})

describe('a pod with a bandwidth limit that has kept its name', () => {
  const name = 'bandwidth-limit:shop/upload'
  const upload = (startedMs: number) => pod({ name: 'upload', node: 's1', ownNetwork: [bandwidthLimit], startedMs })
  const said = (startedMs: number, bootId: string, more = {}) =>
    refusal(
      (facts) => {
        upload(1)(facts)
        facts.nodes.s1.host.bootId = 'first'
      },
      (facts) => {
        upload(startedMs)(facts)
        facts.nodes.s1.host.bootId = bootId
        facts.kube.cilium.chart.values += '\nbandwidthManager: { enabled: true }\n'
      },
      more,
    )

  test('a take-over, which does not know when the move began, asks for it too', async () => {
    const takenOver = (facts) => Object.assign(facts, { moveStart: {} }) && upload(1)(facts)
    const limited = (facts) => {
      upload(1)(facts)
      facts.kube.cilium.chart.values += '\nbandwidthManager: { enabled: true }\n'
    }
    expect(await refusal(takenOver, limited)).toContain(name)
    expect(await refusal(upload(1), limited)).toBe('')
  })

  test('blocks only if it was created again, or its node has rebooted', async () => {
    expect(await said(1, 'first')).toBe('')
    expect(await said(2, 'first')).toContain(name)
    expect(await said(1, 'second')).toContain(name)
  })

  test('does not block a rollback that restarts it', async () => {
    expect(await said(2, 'first', { more: ['pods.way-back'] })).not.toContain(name)
  })
})

describe('a take-over', () => {
  const takenOver =
    (atStart: Edit, now: Edit): Edit =>
    (facts) => {
      const first = onFlannel()
      atStart(first)
      const start = moveStartToKeep({ facts: first, inventory: someInventory }, first.nodes.s1)
      now(facts)
      facts.moveStart = { s1: { ...start, release: undefined } }
    }

  test("learns from the record which nodes closed flannel's port", async () => {
    const said = (atStart: Edit, now: Edit) => refusal(takenOver(atStart, now), now)
    expect(await said(closing(8472, 8473), closing(8473))).toContain('outside -> open:nodes:8472/udp')
    expect(await said(closing(8472, 8473), closing(8472, 8473))).toBe('')
    expect(await said(closing(8473), closing(8473))).toBe('')
  })

  test.each([
    [true, false, true],
    [false, true, true],
    [false, false, false],
  ])("with MetalLB's speaker off: %s, and its advertisement: %s, blocks: %s", async (isOff, isSilent, blocks) => {
    const advertisements = [{ name: 'lan', isOff: isSilent }]
    const metalLb = { class: null, speaker: { name: 'speaker', isOff }, controller: null, advertisements }
    const withoutPool: Edit = (facts) => {
      pooled(null, metalLb)(facts)
      facts.balancers.pools = []
    }
    const late = { finished: null, move: [], more: [ciliumInstalled.name], change: { before: null } }
    const said = await refusal(takenOver(nothing, nothing), withoutPool, late)
    expect(said.includes('address-ends:shop/new')).toBe(blocks)
    const withOwnStage = { ...late, more: [...late.more, 'balancer.metallb-off'] }
    expect(await refusal(takenOver(nothing, nothing), withoutPool, withOwnStage)).not.toContain("another machine's run")
  })
})

test("a rule for Cilium's pods blocks also while the commit has not changed the flags of K3s", async () => {
  const early: Edit = (facts) => {
    facts.nodes = onFlannel().nodes
    facts.installation = { error: null, policies: [], ...facts.installation, decision: 'cilium' }
    rules('-i lxc+')(facts)
  }
  expect(await refusal(nothing, early, { finished: null })).toContain('firewall-rule:')
})

test('the rollback of a move that has restarted pods blocks for a CronJob that would lose its Jobs', async () => {
  const job =
    (more = {}): Edit =>
    ({ kube }) => {
      kube.cronJobs = [{ namespace: 'shop', name: 'report', suspended: false, ...more }]
    }
  const said = (before: Edit, finished: string | null = 'done') =>
    refusal(before, job({ hasDeadline: true }), {
      move: ['pods.way-back'],
      ...restarting,
      finished,
      hasFailed: !finished,
    })
  expect(await said(job())).toContain('job-skipped:shop/report')
  expect(await said(job(), null)).not.toContain('job-skipped')
  expect(await said(job({ name: 'other' }))).not.toContain('job-skipped')
})

test('a MetalLB that was uninstalled does not come back', async () => {
  expect(await refusal(nothing, pooled(null), { more: ['balancer.metallb-off'] })).toContain('address-ends:shop/new')
})

test.each([null, 'not rules'])('rules that cannot be read do not block: %s', async (text) => {
  const unread: Edit = (facts) => {
    rules()(facts)
    facts.kube.cilium.chart.values += '\nroutingMode: native\n'
    facts.nodes.s1.netfilter.rulesets['ip-nft'] = text
  }
  expect(await refusal(closing(8472), unread)).toBe('')
})

const manifest =
  (path: string, ...copies: string[]): Edit =>
  ({ nodes }) => {
    for (const [at, sha256] of copies.entries()) nodes[`s${at + 1}`].manifests = [{ path, sha256, modifiedMs: 0 }]
  }

const restarting = {
  more: [k3sFlags.name],
  change: { files: [{ path: '/etc/rancher/k3s/config.yaml', edits: [{ key: 'flannel-backend', value: 'none' }] }] },
}

test('a restart into another release of K3s blocks a rollback in reverse order', async () => {
  const name = 'k3s-release-changes:s1'
  const upgraded: Edit = ({ nodes }) => {
    nodes.s1.k3s.version = 'v1.99.0+k3s1'
  }
  for (const finished of ['done', null])
    expect(await refusal(nothing, upgraded, { ...restarting, move: [], finished })).toContain(name)
})

test("the undo of a pool blocks for a Service that has got the pool's address since, also if Cilium stays", async () => {
  const stage = { move: [], more: [poolsCreated.name] }
  expect(await refusal(withoutServiceLb, pooled(null), stage)).toContain('address-ends:shop/new')
  expect(await refusal(withoutServiceLb, pooled(null), { ...stage, accept: ['address-ends:shop/new'] })).toBe('')
})

test('different copies of a manifest block a late restart of K3s, if both were read', async () => {
  const name = 'manifest-applied:app.yaml'
  const told = (since: Edit, more = {}) =>
    refusal(manifest('app.yaml', 'old', 'old', 'old'), since, { ...restarting, ...more })
  const differing = manifest('app.yaml', 'new', 'new', 'old')
  for (const finished of ['done', null]) expect(await told(differing, { finished })).toContain(name)
  for (const more of [{ accept: [name] }, { down: ['s3'] }]) expect(await told(differing, more)).not.toContain(name)
  const withoutApi: Edit = (facts) => {
    differing(facts)
    Object.assign(facts.kube, { reachable: false, error: 'no answer' })
  }
  expect(await told(withoutApi, { finished: null })).toContain(name)
  expect(await told(manifest('app.yaml', 'new', 'new', 'new'))).not.toContain(name)
})

const managed: Edit = (facts) => {
  manifest('cilium.yaml', 'same', 'same', 'same')(facts)
  const manager = { kind: 'Addon', namespace: 'kube-system', name: 'cilium' }
  facts.installation = { error: null, policies: [], ...facts.installation, manager }
}

test('a manifest that would install Cilium again blocks its uninstall', async () => {
  const name = 'manifest-applied:cilium.yaml'
  const told = (more = {}) =>
    refusal(nothing, managed, { more: [ciliumInstalled.name], change: { before: null }, ...more })
  for (const finished of ['done', null]) expect(await told({ finished })).toContain(name)
  expect(await told({ accept: [name] })).not.toContain(name)
})

test('a manifest that manages Cilium blocks a run that has values to set, and the undo of a stage', async () => {
  const now = onCilium({})
  managed(now)
  expect(judged(['writes-values'], now).flatMap(({ accept = [] }) => accept)).toEqual(['manifest-applied:cilium.yaml'])
  const stage = { move: [], more: [ciliumValuesSet.name] }
  expect(await refusal(nothing, managed, stage)).toContain('manifest-applied:cilium.yaml')
})

test('a unit that would kill the containers blocks a rollback in reverse order', async () => {
  const killing: Edit = ({ nodes }) => {
    nodes.s1.unit.killMode = 'control-group'
  }
  expect(await refusal(nothing, killing, { ...restarting, move: [] })).toContain('KillMode=control-group')
})

test('the rollback of a move that restarts pods blocks for a pod that would end', async () => {
  const once = (more = {}) => pod({ name: 'once', owner: null, restartPolicy: 'Never', node: 's1', ...more })
  const unfinished = { move: ['pods.way-back'], ...restarting, finished: null, hasFailed: true }
  expect(await refusal(nothing, once(), unfinished)).toContain('pod-ends:')
  expect(await refusal(nothing, once({ node: 'a1' }), unfinished)).not.toContain('pod-ends:')
  expect(await refusal(nothing, once({ phase: 'Pending' }), unfinished)).not.toContain('pod-ends:')
})

test('it checks the pause of the policies, unless a step has failed', async () => {
  const said = (hasFailed: boolean) =>
    refusal(nothing, toAnywhere, { move: ['pods.way-back'], ...restarting, finished: null, hasFailed })
  expect(await said(true)).not.toContain('policies-paused')
  expect(await said(false)).toContain('policies-paused')
})

test('a new policy blocks also while the commit has not changed the flags of K3s', async () => {
  const early: Edit = (facts) => {
    facts.nodes = onFlannel().nodes
    facts.installation = { ...facts.installation, policies: [], decision: 'cilium' }
    toAnywhere(facts)
  }
  expect(await refusal(nothing, early, { finished: null })).toContain('policy-opens:shop/p')
})

test('the undo of values blocks before it overwrites a hand edit of cilium-config', async () => {
  const edited: Edit = ({ kube }) => Object.assign(kube.cilium, { editedKeys: ['debug'] })
  const change = { before: '', after: { values: '' } }
  expect(await refusal(nothing, edited, { move: [ciliumValuesSet.name], change })).toContain('cilium-config/debug')
})

test('a resume blocks for an edit of cilium-config that is newer than the plan', () => {
  const [facts, now] = [onCilium(), onCilium()]
  const names = () => judged(['writes-values'], now, { facts, made: [{}] }).flatMap(({ accept = [] }) => accept)
  Object.assign(now.kube.cilium, { editedKeys: ['debug'], config: { ...now.kube.cilium.config, debug: 'true' } })
  expect(names()).toEqual(['value-dropped:cilium-config/debug'])
  facts.kube.cilium.config = now.kube.cilium.config
  expect(names()).toEqual([])
})

test("the rollback to flannel ends Cilium's encryption only by its name", async () => {
  const encrypted: Edit = ({ kube }) => {
    kube.cilium.config = { ...kube.cilium.config, 'enable-wireguard': 'true' }
  }
  expect(await refusal(nothing, encrypted)).toContain('"encryption-ends"')
  expect(await refusal(nothing, encrypted, { accept: ['encryption-ends'] })).toBe('')
  expect(await refusal(nothing, encrypted, { finished: null, hasFailed: true })).toContain('encryption-ends')
})

test("neither a dead Cilium nor a stage's own flag for the egress gateway stops the rollback", async () => {
  const dead: Edit = ({ kube: { cilium } }) => {
    cilium.config = { ...cilium.config, 'enable-wireguard': 'true' }
    for (const agent of cilium.agents) agent.ready = false
  }
  const keepingTunnel: Edit = ({ kube }) => {
    kube.cilium.chart.values += '\negressGateway: {enabled: true}\n'
  }
  expect(await refusal(nothing, dead)).toBe('')
  expect(await refusal(nothing, keepingTunnel)).not.toContain('Without Cilium')
})

test("the undo of native routing stops if the tunnel's port is no longer closed, unless a step has failed", async () => {
  const tunnel = 'routingMode: tunnel\ntunnelPort: 8473\n'
  const stage = { move: [], more: [ciliumValuesSet.name], change: { before: { values: tunnel }, after: null } }
  const native =
    (edit: Edit): Edit =>
    (facts) => {
      edit(facts)
      facts.kube.cilium.chart.values += '\nroutingMode: native\n'
    }
  const named = 'outside -> open:nodes:8473/udp'
  const open = rules()
  const closed: Edit = (facts) => {
    closing(8473)(facts)
    for (const node of Object.values(facts.nodes)) node.netfilter = facts.nodes.s1.netfilter
  }
  expect(await refusal(closed, native(open), stage)).toContain(named)
  expect(await refusal(closed, native(closed), stage)).not.toContain(named)
  expect(await refusal(open, native(open), stage)).not.toContain(named)
  const failed = { ...stage, finished: null, hasFailed: true }
  expect(await refusal(closed, native(open), failed)).not.toContain(named)
})

test('rules that cannot be read do not stop the undo of native routing', async () => {
  const change = { before: { values: 'routingMode: tunnel\n' }, after: null }
  const unread: Edit = (facts) => {
    facts.kube.cilium.chart.values += '\nroutingMode: native\n'
    facts.nodes.s1.netfilter.rulesets['ip-nft'] = 'not rules'
  }
  const said = await refusal(nothing, unread, { move: [], more: [ciliumValuesSet.name], change })
  expect(said).not.toMatch(/ip-nft/)
})

describe('the undo of a stage that has switched a feature on', () => {
  const service =
    (namespace: string, name: string): Edit =>
    ({ kube }) =>
      kube.services.push({ ...kube.services[0], namespace, name })
  const httpPolicy: Edit = (facts) => {
    const spec = { endpointSelector: {}, ingress: [{ toPorts: [{ ports: [{ port: '80' }], rules: { http: [{}] } }] }] }
    facts.kube.cilium.rules = ciliumRulesOf(ciliumPolicy.parse({ metadata: { namespace: 'shop', name: 'l7' }, spec }))
    pod({ name: 'web', node: 's1' })(facts)
  }
  const said = (former: string, present: string, before: Edit, since: Edit, more = {}) => {
    const installed: Edit = (facts) => {
      since(facts)
      facts.kube.cilium.chart.values = present
    }
    const change = { before: former, after: { values: present } }
    return refusal(before, installed, { move: [], more: [ciliumValuesSet.name], change, ...more })
  }
  const serving = 'kubeProxyReplacement: true\n'
  const gateways = 'gatewayAPI: {enabled: true}\n'
  const ingress = `${serving}ingressController: {enabled: true}\n`
  const gateway = service('shop', 'cilium-gateway-web')

  test.each<[string, string, string, Edit]>([
    ['gateway-unreachable:shop/cilium-gateway-web', serving, serving + gateways, gateway],
    ['gateway-unreachable:shop/cilium-gateway-web', gateways, serving + gateways, gateway],
    ['gateway-unreachable:shop/cilium-ingress-web', serving, ingress, service('shop', 'cilium-ingress-web')],
    ['gateway-unreachable:kube-system/cilium-ingress', serving, ingress, service('kube-system', 'cilium-ingress')],
    ['proxy-unreachable:shop/l7', 'l7Proxy: false', 'l7Proxy: true', httpPolicy],
    [
      'bandwidth-limit:shop/upload',
      '',
      'bandwidthManager: {enabled: true}',
      pod({ name: 'upload', ownNetwork: [bandwidthLimit] }),
    ],
  ])('stops for %s, back to %j', async (name, former, present, built) => {
    expect(await said(former, present, nothing, built)).toContain(`"${name}"`)
    expect(await said(former, present, nothing, built, { accept: [name] })).toBe('')
    expect(await said(former, present, nothing, built, { finished: null, hasFailed: true })).toBe('')
    expect(await said(former, present, nothing, nothing)).toBe('')
    expect(await said(former, present, built, built)).toBe('')
    expect(await said(present, present, nothing, built)).toBe('')
    expect(await said(former, former, nothing, built)).toBe('')
  })

  test('stops for a feature whose objects are not read, but not for the flag that keeps the tunnel', async () => {
    const [bgp, name] = ['bgpControlPlane: {enabled: true}', 'value-dropped:bgpControlPlane.enabled']
    expect(await said('', bgp, nothing, nothing)).toContain(`"${name}"`)
    expect(await said('', bgp, nothing, nothing, { accept: [name] })).toBe('')
    expect(await said('', 'egressGateway: {enabled: true}', nothing, nothing)).toBe('')
  })
})

describe('a newer policy that admits the LAN to a NodePort by ipBlock', () => {
  const name = 'outside-clients:shop/web'
  const served: Edit = (facts) => {
    pod({ name: 'web', labels: { app: 'web' } })(facts)
    const ports = [{ protocol: 'TCP', port: 80, targetPort: 80, nodePort: 30080 }]
    const web = { namespace: 'shop', name: 'web', selector: { app: 'web' }, localOnly: false, ports }
    facts.kube.services.push({ ...facts.kube.services[0], ...web })
  }
  const guarded: Edit = (facts) => {
    served(facts)
    policy({ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '172.20.0.0/16' } }] }] })(facts)
  }

  test.each([
    ['kubeProxyReplacement: true', '', true],
    ['routingMode: native', '', true],
    ['kubeProxyReplacement: true\nroutingMode: native', '', true],
    ['kubeProxyReplacement: true\nroutingMode: native', 'kubeProxyReplacement: true', false],
    ['hubble: {enabled: true}', '', false],
  ])('the undo from %j to %j stops: %s', async (present, former, stops) => {
    const since: Edit = (facts) => {
      guarded(facts)
      facts.kube.cilium.chart.values = present
    }
    const stage = { move: [], more: [ciliumValuesSet.name], change: { before: former, after: { values: present } } }
    expect((await refusal(served, since, stage)).includes(name)).toBe(stops)
    expect(await refusal(guarded, since, stage)).not.toContain(name)
  })
})
