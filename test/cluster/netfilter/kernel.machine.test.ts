import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { bytesOf, textOf } from '../../../src/access/ssh/text.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { staleHostPortRules } from '../../../src/changes/cleanup/owners.ts'
import { ciliumRules } from '../../../src/cluster/cilium/rules.ts'
import { flannelRules } from '../../../src/cluster/flannel/rules.ts'
import { destroyOrder, destroyScript, parseIpsets } from '../../../src/cluster/netfilter/ipset.ts'
import { isKubeRouterSet, kubeRouterRules } from '../../../src/cluster/netfilter/kube-router.ts'
import { applyRemoval, planRemoval, removalScript, returnScript } from '../../../src/cluster/netfilter/removal.ts'
import { commentOf, parse, print, tableOf } from '../../../src/cluster/netfilter/ruleset.ts'
import { fixture, foreign, plant } from './fixtures.ts'

const restoreScript = shellFile(import.meta.url, '../../../src/changes/cleanup/restore-rules.sh')

const run = (argv: readonly string[], input = '') => {
  const [program = '', ...args] = argv
  const result = spawnSync(program, args, { input: bytesOf(input), env: { ...process.env, LC_ALL: 'C' } })
  const [stdout, stderr] = [result.stdout, result.stderr].map((bytes: Buffer | null) => textOf(bytes ?? Buffer.of()))
  return { code: result.status ?? -1, stdout: stdout ?? '', stderr: stderr || String(result.error ?? '') }
}

/** Runs a script in a new network namespace. Each text in `files` is a variable of the script. */
function inNamespace(script: string, files: Readonly<Record<string, string>>): string {
  const named = Object.entries(files).map(
    ([name, text]) => `${name}=$(printf %s ${quoted(text)}; echo .); ${name}=\${${name}%.}`,
  )
  const text = `PATH=$PATH:/usr/sbin:/sbin\nset -e\nfail() { echo "failed: $*" >&2; exit 1; }\n${named.join('\n')}\n${script}\n`
  const { code, stdout, stderr } = run(['unshare', '-n', 'sh', '-s'], text)
  if (code !== 0) throw new Error(stderr)
  return stdout
}
const latin1 = (text: string) => textOf(Buffer.from(text, 'latin1'))
const quoted = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`

const sets = [
  'create mine hash:ip family inet hashsize 1024 maxelem 65536',
  'add mine 192.0.2.1',
  'create KUBE-SRC-mine hash:ip family inet hashsize 1024 maxelem 65536',
  '',
].join('\n')
const owners = [kubeRouterRules, flannelRules('10.42.0.0/16'), ciliumRules, staleHostPortRules(() => true)]
/** Without counters, and with sorted tables: the legacy backend lists them in the order of their first use. */
const plain = (text: string) => print(parse(text).toSorted((a, b) => a.name.localeCompare(b.name)))

describe.each(['nft', 'legacy'])('in the kernel, %s', (backend) => {
  const save = `iptables-${backend}-save`
  const restore = `iptables-${backend}-restore`
  const name = `ip-${backend}`

  test.each([
    ['k3s-1.21.3-hostport.nft.rules', 'k3s-1.21.3-hostport.ipset'],
    ['kube-router-2.6.3.rules', 'kube-router-2.6.3.ipset'],
    ['k3s-1.21.3.legacy.rules', 'k3s-1.21.3.legacy.ipset'],
    ['cilium-1.13.9-beside-flannel.nft.rules', null],
  ])('%s: rules are removed in one transaction per table, and others stay unchanged', (rules, ipsets) => {
    // Without recorded ipsets, those that the rules name are created empty.
    const named = new Set([...fixture(rules).matchAll(/--match-set (\S+)/g)].map((match) => match[1] ?? ''))
    const own = ipsets
      ? fixture(ipsets)
      : [...named].map((one) => `create ${one} hash:ip family inet timeout 0\n`).join('')
    const hasNat = fixture(rules).includes('*nat\n')
    const text = plant(fixture(rules), hasNat ? foreign : { filter: foreign.filter })
    const jumps = Object.values(planRemoval(parse(text), [kubeRouterRules])).flatMap((one) => one.rules)
    const doubled = plant(text, { filter: jumps })
    // As on a node, the plan is made from what the kernel prints.
    const before = inNamespace(`ipset restore <<EOF\n$SETS$OWN\nEOF\nprintf %s "$RULES" | ${restore}; ${save}`, {
      SETS: sets,
      OWN: own,
      RULES: doubled,
    })
    const removal = planRemoval(parse(before), owners)
    expect(removal.filter?.rules.length).toBeGreaterThanOrEqual(jumps.length * 2)
    const doomed = parseIpsets(own).filter(isKubeRouterSet)
    expect(doomed.length).toBe(parseIpsets(own).length)

    const after = inNamespace(
      `ipset restore <<EOF\n$SETS$OWN\nEOF
printf %s "$RULES" | ${restore}
printf %s "$REMOVAL" | sh -c "$RESTORE" restore ${name} || fail removal
printf %s "$DESTROY" | ipset restore || fail destroy
${save}; echo ------; ipset save`,
      {
        SETS: sets,
        OWN: own,
        RULES: before,
        REMOVAL: removalScript(removal),
        RESTORE: restoreScript,
        DESTROY: destroyScript(destroyOrder(doomed)),
      },
    )
    const [rulesAfter = '', setsAfter = ''] = after.split('------\n')
    expect(plain(rulesAfter)).toBe(plain(print(applyRemoval(parse(before), removal))))
    for (const line of foreign.filter) expect(rulesAfter).toContain(line.replace(/ \[0:0\]$/, ''))
    expect(rulesAfter).not.toMatch(/KUBE-POD-FW-[A-Z2-7]{16}|CILIUM_PRE_nat|FLANNEL-FWD /)
    expect(parseIpsets(setsAfter).map((set) => set.name)).toEqual(['mine', 'KUBE-SRC-mine'])
  })

  test('removed rules return to their old places, also when others added rules in the meantime', () => {
    const recorded = fixture('kube-router-2.6.3.rules')
    const text = plant(recorded, { filter: foreign.filter })
    const before = inNamespace(`printf %s "$OWN" | ipset restore\nprintf %s "$RULES" | ${restore}; ${save}`, {
      OWN: fixture('kube-router-2.6.3.ipset'),
      RULES: text,
    })
    const removal = planRemoval(parse(before), [kubeRouterRules])
    const OWN = fixture('kube-router-2.6.3.ipset')
    const now = inNamespace(
      `printf %s "$OWN" | ipset restore
printf %s "$RULES" | ${restore}
printf %s "$REMOVAL" | sh -c "$RESTORE" restore ${name} || fail removal
iptables-${backend} -I FORWARD 1 -s 192.0.2.99/32 -j DROP
${save}`,
      { OWN, RULES: before, REMOVAL: removalScript(removal), RESTORE: restoreScript },
    )
    const output = inNamespace(
      `printf %s "$OWN" | ipset restore
printf %s "$RULES" | ${restore}
printf %s "$RETURN" | sh -c "$RESTORE" restore ${name} || fail return
${save}`,
      { OWN, RULES: now, RESTORE: restoreScript, RETURN: returnScript(parse(before), parse(now), removal) },
    )
    expect(returnScript(parse(before), parse(output), removal)).toBe('')
    const byChain = (rules: string) =>
      Object.fromEntries(
        Map.groupBy(
          parse(rules).flatMap(({ rules }) => rules),
          (rule) => rule.chain,
        ),
      )
    const texts = (rules: string, chain: string) => byChain(rules)[chain]?.map((rule) => rule.text)
    for (const chain of Object.keys(byChain(before)).filter((one) => one !== 'FORWARD'))
      expect(texts(output, chain)).toEqual(texts(before, chain))
    const dropped = '-A FORWARD -s 192.0.2.99/32 -j DROP'
    expect(texts(output, 'FORWARD')?.filter((rule) => rule !== dropped)).toEqual(texts(before, 'FORWARD'))
    expect(texts(output, 'FORWARD')).toContain(dropped)
  })

  test('the same removal sent twice: the second is refused and changes nothing', () => {
    const text = plant(fixture('kube-router-2.6.3.rules'), { filter: foreign.filter })
    const output = inNamespace(
      `printf %s "$OWN" | ipset restore
printf %s "$RULES" | ${restore}
printf %s "$REMOVAL" | sh -c "$RESTORE" restore ${name} || fail removal
${save}; echo ------
if printf %s "$REMOVAL" | sh -c "$RESTORE" restore ${name} 2>/dev/null; then fail "it was accepted"; fi
${save}`,
      {
        OWN: fixture('kube-router-2.6.3.ipset'),
        RULES: text,
        REMOVAL: removalScript(planRemoval(parse(text), [kubeRouterRules])),
        RESTORE: restoreScript,
      },
    )
    const [once = '', twice = ''] = output.split('------\n')
    expect(plain(once)).not.toContain(':KUBE-ROUTER-INPUT ')
    expect(plain(twice)).toBe(plain(once))
  })

  test('after an error in one line, the table is unchanged', () => {
    const text = fixture('kube-router-2.6.3.rules')
    const removal = planRemoval(parse(text), [kubeRouterRules])
    const broken = removalScript({
      filter: {
        chains: removal.filter?.chains ?? [],
        rules: [...(removal.filter?.rules ?? []), '-A INPUT -j NOWHERE'],
      },
    })
    const output = inNamespace(
      `printf %s "$OWN" | ipset restore
printf %s "$RULES" | ${restore}
${save}; echo ------
if printf %s "$BROKEN" | sh -c "$RESTORE" restore ${name} 2>/dev/null; then fail "it was accepted"; fi
${save}`,
      { OWN: fixture('kube-router-2.6.3.ipset'), RULES: text, BROKEN: broken, RESTORE: restoreScript },
    )
    const [before = '', after = ''] = output.split('------\n')
    expect(plain(before)).toContain('KUBE-ROUTER-INPUT')
    expect(plain(after)).toBe(plain(before))
  })

  test('any comment that iptables accepts is read', () => {
    const comments = [
      '',
      '-j',
      'a "b" \\ \'c\'',
      'x\n-A INPUT -j DROP\nCOMMIT',
      '\ttab',
      '# Completed',
      'ä'.repeat(100),
      latin1('caf\xe9 \xff'),
      '\u001b[31m$(id) `id` $HOME',
    ]
    const output = inNamespace(
      `${comments.map((comment) => `iptables-${backend} -A INPUT -m comment --comment ${quoted(comment)} -j ACCEPT`).join('\n')}\n${save}`,
      {},
    )
    const { rules } = tableOf(parse(output), 'filter')
    expect(output).toContain(rules.map(({ text }) => `${text}\n`).join(''))
    expect(rules.map(commentOf)).toEqual(comments)
  })

  test('comments that are not UTF-8 are kept, and such jumps can be removed', () => {
    const rule = (comment: string, target: string) =>
      `iptables-${backend} -A INPUT -m comment --comment ${quoted(latin1(comment))} -j ${target}`
    const before = inNamespace(
      `iptables-${backend} -N KUBE-ROUTER-INPUT
${rule('caf\xe9 policies', 'KUBE-ROUTER-INPUT')}\n${rule('T\xfcr \x1b[2J "$(id)"', 'DROP')}\n${save}`,
      {},
    )
    const after = inNamespace(
      `printf %s "$RULES" | ${restore}
printf %s "$REMOVAL" | sh -c "$RESTORE" restore ${name} || fail removal
${save}`,
      {
        RULES: before,
        // As it comes from a plan file.
        REMOVAL: JSON.parse(JSON.stringify(removalScript(planRemoval(parse(before), [kubeRouterRules])))),
        RESTORE: restoreScript,
      },
    )
    const [kept] = parse(after).flatMap(({ rules }) => rules)
    expect(bytesOf(kept?.text ?? '')).toEqual(
      Buffer.from('-A INPUT -m comment --comment "T\xfcr \x1b[2J \\"$(id)\\"" -j DROP', 'latin1'),
    )
    expect(after).not.toContain('KUBE-ROUTER')
  })
})
