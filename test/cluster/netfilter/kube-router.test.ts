/** The readers of kube-router's rules, on the tables that the nodes' program is tested with too. */
import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { hasKubeRouterJump, hasKubeRouterSynced } from '../../../src/cluster/netfilter/kube-router.ts'
import { readingRules } from '../../../src/evidence/baseline/reject-sampler.ts'
import { fixture } from './fixtures.ts'

const reworded = (rules: string) =>
  rules.replaceAll(/--comment "(\\.|[^"\\])*"/g, '--comment "a \\"third\\" wording -d 192.0.2.1/32 -j REJECT"')

function counted(rules: string) {
  const input = rules.replaceAll(/^-A /gm, '[3:180] -A ')
  const { status, stdout } = spawnSync('awk', ['-v', 'set=ip-nft', readingRules.reduce], { input, encoding: 'utf8' })
  const refused = [...stdout.matchAll(/^R \S+ \S+ (\d+) (\S+)$/gm)].map(([, count, address]) => [
    address,
    Number(count),
  ])
  return { status, refused: Object.fromEntries(refused), gaps: stdout.match(/^[MDE] .*/gm) }
}

describe.each([
  ['2.6.3', { '10.42.0.10': 3, '10.42.0.20': 3 }],
  ['2.12.1', { '10.42.2.10': 26 }],
])('kube-router %s', (release, refused) => {
  const recorded = fixture(`kube-router-${release}.rules`)

  test.each([
    ['its own comments', recorded],
    ['comments of a third wording', reworded(recorded)],
  ])('is understood with %s', (_what, rules) => {
    expect([hasKubeRouterJump(rules), hasKubeRouterSynced(rules)]).toEqual([true, true])
    expect(counted(rules)).toEqual({ status: 0, refused, gaps: null })
  })

  test.each([
    ["the pods' chains have other names", recorded.replaceAll('KUBE-POD-FW-', 'KUBE-POD-')],
    ['they drop in place of refusing', recorded.replaceAll(/-j REJECT.*/g, '-j DROP')],
    ['they have no address', recorded.replaceAll(/-[sd] [\d.]+\/32 /g, '')],
  ])('is never "no rules" or "nothing refused" if %s', (_what, rules) => {
    expect([hasKubeRouterJump(rules), hasKubeRouterSynced(rules)]).toEqual([true, true])
    expect(counted(rules).status).toBe(65)
  })
})

test('what kube-router and the keeper write before a sync is no sync', () => {
  const rules = `-A FORWARD -j KUBE-ROUTER-FORWARD
-A KUBE-NWPLCY-TAIL -m mark --mark 0x20000/0x20000 -j ACCEPT
-A KUBE-ROUTER-FORWARD ! -i cni0 ! -o cni0 -m comment --comment cni-migrate -j RETURN`
  expect([hasKubeRouterJump(rules), hasKubeRouterSynced(rules)]).toEqual([true, false])
})
