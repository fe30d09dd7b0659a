import { describe, expect, test } from 'vitest'
import { runbooks } from '../../../runbooks/runbooks.ts'
import { releaseChange } from '../../../src/changes/release/release-change.ts'
import { isInTrial } from '../../../src/cluster/cilium/standing.ts'
import { verification } from '../../../src/evidence/diagnosis/verification.ts'
import { forEngine } from '../../../src/library/for-engine.ts'
import { refuseValuesOfTrial } from '../../../src/moves/in-place/trial.ts'
import { podsOnFlannel } from '../../../src/moves/pod-restart/to-flannel.ts'
import { compareEvidence } from '../../../src/report/evidence-counts.ts'
import { verifyText } from '../../../src/report/verify-text.ts'
import { addFile, keepInventory, keptFacts, trialFacts } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const verify = (now) => verification(keepInventory, { ...someFacts(), reachability: [] }, { ...now, reachability: [] })
const blocking = (findings) => findings.filter(({ level }) => level === 'blocks')

describe('verify in the trial', () => {
  test('the trial lasts from the switch to the commit', () => {
    const prepared = trialFacts()
    for (const { handover } of Object.values(prepared.nodes)) handover.network = 'flannel'
    expect([someFacts(), prepared, trialFacts(), keptFacts()].map(isInTrial)).toEqual([false, false, true, false])
  })

  test('accepts what stands by, and says what comes next', () => {
    const shown = (now) => {
      const findings = verify(now)
      expect(blocking(findings)).toEqual([])
      const against = { runId: 'r', recordedAt: 'then' }
      const evidence = compareEvidence(someFacts(), now)
      return verifyText({ against, watched: null, compared: null, findings, evidence }, { colour: false, width: 80 })
    }
    expect(shown(trialFacts()).slice(-4)).toEqual([
      'This is the trial: the pods use Cilium; flannel stays ready as a fallback.',
      'migrate resume                        ends the trial, and removes flannel',
      'migrate rollback --to before-switch   switches back to flannel in seconds',
      'migrate rollback                      switches back, and then removes Cilium',
    ])
    expect(shown(keptFacts()).join()).not.toContain('trial')
  })

  test.each([
    [{ lastedMs: 3_000, isOver: false }, 'warns'],
    [{ lastedMs: 90_000, isOver: false }, 'blocks'],
    [{ lastedMs: 90_000, isOver: true }, 'fine'],
  ])("shows the keeper's error %j", (error, level) => {
    const now = trialFacts()
    now.nodes.s2.handover.error = { text: 'Permission denied', agoMs: 500, ...error }
    const findings = verify(now)
    expect(findings.find(({ id, target }) => id.startsWith('keeper-') && target === 's2')?.level).toBe(level)
    const against = { runId: 'r', recordedAt: 'then' }
    const shown = { against, watched: null, compared: null, findings, evidence: compareEvidence(someFacts(), now) }
    expect(verifyText(shown, { colour: false, width: 200 }).join()).toContain('Permission denied')
  })

  test('finds a pod without an endpoint, and a node that switched back', () => {
    const facts = trialFacts()
    facts.nodes.s2.endpoints = []
    facts.nodes.a1.handover.network = 'flannel'
    expect(blocking(verify(facts))).toMatchObject([
      { target: 'a1', title: 'every pod is on Cilium' },
      { target: 's2', detail: "Cilium's agent has no endpoint for shop/web-1" },
    ])
  })
})

describe('the other runbooks', () => {
  const refusals = (name: string, facts) => {
    const runbook = forEngine(runbooks[name], keepInventory)
    const [checks] = runbook.phases(runbook.parseParams(name === 'routing-mode-change' ? { to: 'native' } : {}), facts)
    return checks.steps
      .flatMap((gate) => gate.check(facts, {}))
      .filter(({ title }) => /no other move is in progress/.test(title))
  }

  test.each([
    'cilium-to-flannel',
    'routing-mode-change',
    'kube-proxy-replacement',
    'cilium-revert-to-vxlan',
    'cilium-crashloop-recovery',
    'kube-router-purge',
  ])('%s refuses the trial, and only that', (name) => {
    expect(refusals(name, trialFacts())).toMatchObject([{ level: 'blocks', fix: expect.stringContaining('rollback') }])
    expect(refusals(name, keptFacts())).toEqual([])
  })

  test('export refuses the values of the trial', () => {
    expect(() => refuseValuesOfTrial(trialFacts().kube.cilium.chart.values)).toThrow('has not ended')
    expect(() => refuseValuesOfTrial('podAnnotations: {cni-migrate.io/stage: enforcing}')).not.toThrow()
  })

  test('on the way back to flannel, a result named cbr0 does not put a pod on flannel', () => {
    const facts = keptFacts()
    expect(podsOnFlannel.diff(facts, 's1', undefined)).not.toBeNull()
    addFile(facts.nodes.s1, '/var/lib/cni/flannel/0a')
    expect(podsOnFlannel.diff(facts, 's1', undefined)).toBeNull()
  })

  test("native routing gets K3s' range, and a tunnel keeps it", () => {
    const context = { inventory: keepInventory, facts: keptFacts() }
    const { chart } = context.facts.kube.cilium
    chart.values = 'ipam:\n  mode: kubernetes\n'
    chart.values = releaseChange(context, 'native').after
    expect(chart.values).toContain('ipv4NativeRoutingCIDR: 10.42.0.0/16')
    expect(releaseChange(context, 'tunnel').after).toContain('ipv4NativeRoutingCIDR: 10.42.0.0/16')
  })
})
