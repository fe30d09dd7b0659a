import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { readingRules } from '../../../src/evidence/baseline/reject-sampler.ts'
import { difference, parseSamples } from '../../../src/evidence/baseline/reject-samples.ts'
import { fixture, tornOnce } from '../../cluster/netfilter/fixtures.ts'
import { placeProgram } from '../../support/program.ts'

const request = JSON.stringify({ spentMs: 0, sinceMs: 0, ...readingRules })
const look = `mount -t tmpfs none /var/lib
${placeProgram}
look() { printf '{"lengthMs":%s,%s' "\${1:-1}" "\${REQUEST#?}" | $program sample-rejects; }`

/**
 * Runs bash lines in a new network namespace, which has the address of a pod in the fixtures. `look` takes one sample. Returns
 * the samples in order.
 */
function inNamespace(lines: string, rules: string, ipsets: string, backend: string) {
  const script = `PATH=$PATH:/usr/sbin:/sbin
set -e
ip link set lo up
ip link add pods type veth peer name other
ip link set pods up
ip link set other up
ip addr add 10.42.0.20/32 dev pods
ip route add default dev pods src 10.42.0.20
${look}
packets() { for _ in $(seq "$1"); do echo x >/dev/udp/192.0.2.9/9 || :; done 2>/dev/null; }
printf %s "$IPSETS" | ipset restore
printf %s "$RULES" | iptables-${backend}-restore
${lines}`
  const env = { ...process.env, LC_ALL: 'C', REQUEST: request, RULES: rules, IPSETS: ipsets }
  const { status, stdout, stderr } = spawnSync('unshare', ['-n', '-m', 'bash', '-s'], {
    input: script,
    env,
    encoding: 'utf8',
  })
  if (status !== 0) throw new Error(stderr)
  const slices = stdout
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line))
  return slices.map((slice) => ({ ...slice, samples: parseSamples(slice.samples) }))
}

const sampleOf = (slice) => {
  const sample = slice?.samples.at(-1)
  if (!sample) throw new Error(`no sample: ${slice?.failures.join('; ')}`)
  return sample
}

describe.each(['nft', 'legacy'])('the reject sampler with iptables-%s', (backend) => {
  const rules = fixture('kube-router-2.6.3.rules')
  const ipsets = fixture('kube-router-2.6.3.ipset')

  test('it counts rejected packets through a gap, a sync and a reset', () => {
    const iptables = `iptables-${backend}`
    const [quiet, flowing, gap, synced, zeroed] = inNamespace(
      `look
packets 3
look
# No policy selects the pod. With this chain empty, nothing is allowed.
${iptables} -F KUBE-NWPLCY-DEFAULT
packets 7
look
${iptables} -A KUBE-NWPLCY-DEFAULT -m comment --comment "rule to mark traffic matching a network policy" -j MARK --set-xmark 0x10000/0x10000
# Like a sync: new names, and the whole table written.
${iptables}-save -t filter | sed -E 's/KUBE-(POD-FW|NWPLCY)-([A-Z2-7])([A-Z2-7]{15})/KUBE-\\1-\\3\\2/g' | ${iptables}-restore
${iptables} -F KUBE-NWPLCY-DEFAULT
packets 9
look
${iptables}-save -t filter | ${iptables}-restore
packets 2
look`,
      rules,
      ipsets,
      backend,
    )
    const steps = [quiet, flowing, gap, synced, zeroed].map(sampleOf)
    const found = steps.map((sample, index) => difference(steps[index - 1] ?? null, sample))
    const [web, free] = ['10.42.0.10', '10.42.0.20']
    const refused = (address: string) =>
      found.map((one) =>
        one.increments.filter((each) => each.address === address).reduce((sum, { count }) => sum + count, 0),
      )
    expect(refused(free)).toEqual([0, 0, 7, 9, 2])
    expect(found.map(({ reconciled }) => reconciled)).toEqual([false, false, false, true, false])
    expect(found.map(({ gaps }) => gaps.map(({ address }) => address).sort())).toEqual([
      [],
      [],
      [web, free],
      [web, free],
      [],
    ])
    expect(found[2]?.gaps[0]).toMatchObject({ what: 'policy-chain-empty' })
    expect(steps.map(({ emptyIsGap }) => emptyIsGap)).toEqual([true, true, true, true, true])
    expect(found[3]?.gaps.every(({ certain }) => certain)).toBe(true)
    expect([...sampleOf(synced).generations.keys()]).toEqual([`ip-${backend}`])
  })

  test('it finds pods whose chain leads to no policy chain', () => {
    const [slice] = inNamespace(
      // Read first, because iptables-restore holds the lock that reading needs.
      `jumps=$(iptables-${backend} -S | sed -n -E 's/^-A (KUBE-POD-FW-.*) -j KUBE-NWPLCY-(DEFAULT|[A-Z2-7]{16})$/-D \\1 -j KUBE-NWPLCY-\\2/p')
printf '*filter\\n%s\\nCOMMIT\\n' "$jumps" | iptables-${backend}-restore --noflush
look`,
      rules,
      ipsets,
      backend,
    )
    expect([...sampleOf(slice).gaps.values()].map(({ what }) => what)).toEqual([
      'policy-chain-missing',
      'policy-chain-missing',
    ])
  })

  test('on K3s 1.21, the empty chain of a policy that allows nothing is no gap', () => {
    const recorded = (name: string) =>
      readFileSync(new URL(`../../fixtures/k3s-1.21.3/A-running/k2/${name}`, import.meta.url), 'utf8')
    const [slice] = inNamespace('look', recorded('iptables-save-c.txt'), recorded('ipset-save.txt'), backend)
    const sample = sampleOf(slice)
    expect(sample.gaps.size).toBeGreaterThan(0)
    expect(sample.generations.size).toBe(1)
    expect(sample.emptyIsGap).toBe(false)
    expect([...sample.gaps.values()].some(({ certain }) => certain)).toBe(false)
  })

  test('on a node without kube-router, it takes an empty sample every second', () => {
    const [slice] = inNamespace('look 2500', `*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -j ACCEPT\nCOMMIT\n`, '', backend)
    const times = slice?.samples.map(({ atMs }) => atMs) ?? []
    expect(times.length).toBeGreaterThan(0)
    expect(times.every((atMs, index) => index === 0 || atMs - (times[index - 1] ?? 0) >= 1000)).toBe(true)
    expect(sampleOf(slice).generations.size).toBe(0)
    expect((slice?.dueMs ?? 0) - (slice?.beginMs ?? 0)).toBeGreaterThanOrEqual(2500)
    expect(slice?.cpuMs).toBeGreaterThan(0)
  })
})

test('a read that has chains twice is no sample, and no failure', () => {
  const [torn, whole] = inNamespace(
    `mount -t tmpfs none /run
cat >/run/iptables-nft-save <<'END'
#!/bin/sh
${tornOnce('/KUBE-POD-FW-/p')}
END
chmod +x /run/iptables-nft-save
mount --bind /run /usr/local/sbin
look
look`,
    fixture('kube-router-2.6.3.rules'),
    fixture('kube-router-2.6.3.ipset'),
    'nft',
  )
  expect(torn).toMatchObject({ samples: [], failures: [] })
  expect(sampleOf(whole).generations.size).toBe(1)
})

test('rules of kube-router that it does not understand are a failure, and no sample', () => {
  const rules = fixture('kube-router-2.6.3.rules').replaceAll('KUBE-POD-FW-', 'KUBE-POD-')
  const [slice] = inNamespace('look', rules, fixture('kube-router-2.6.3.ipset'), 'nft')
  expect(slice).toMatchObject({ samples: [], failures: [expect.stringContaining("kube-router's rules have a form")] })
})

test('it reports missing programs', () => {
  const script = `${look}\nmount --bind /dev/null "$(readlink -f /usr/bin/awk)"; look`
  const { status, stderr } = spawnSync('unshare', ['--mount', 'sh', '-c', script], {
    env: { ...process.env, REQUEST: request },
    encoding: 'utf8',
  })
  expect(status).not.toBe(0)
  expect(stderr).toContain('awk is missing')
})
