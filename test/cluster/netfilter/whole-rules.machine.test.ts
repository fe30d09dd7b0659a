import { describe, expect, test } from 'vitest'
import { mustRun, script } from '../../../src/access/ssh/run.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { collect } from '../../../src/collect/collect.ts'
import { machine } from '../../collect/machine.ts'
import { userlands } from '../host/userlands.ts'
import { tornOnce } from './fixtures.ts'

const functions = shellFile(import.meta.url, '../../../src/cluster/netfilter/whole-rules.sh')
const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }

const chains = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `:${prefix}-${index} - [0:0]\n`).join('')

describe('rules that another program is writing', () => {
  test('every read has each chain once, beside transactions that the kernel refuses', async () => {
    const node = machine('n1', {
      files: {
        '/run/kept': `*filter\n:A - [0:0]\n:B - [0:0]\nCOMMIT\n*nat\n${chains('KEPT', 300)}COMMIT\n`,
        // The kernel finds the loop when it has made the chains.
        '/run/refused': `*filter\n${chains('NEW', 20)}-A A -j B\n-A B -j A\n-A INPUT -j A\nCOMMIT\n`,
      },
      setup: 'iptables-nft-restore </run/kept',
    })
    const reads = `${functions}
while [ ! -e /run/over ]; do iptables-nft-restore --noflush </run/refused; done 2>/dev/null &
for _ in $(seq 100); do whole_rules iptables-nft-save | grep -c '^:KEPT'; done | sort -u
: >/run/over
wait`
    const { stdout } = await mustRun(node, { ...script('reads', reads, []), mode: 'read', timeoutMs: 50_000 })
    expect(stdout).toBe('300\n')
  })

  test.each(userlands)('with $name, facts come from the read after a torn one', async ({ into }) => {
    const node = machine('n1', {
      programs: { 'iptables-nft-save': tornOnce('/^:KUBE-NODEPORTS/p') },
      setup: `iptables-nft -N KUBE-NODEPORTS; iptables-nft -t nat -N KUBE-NODEPORTS\n${into('/mnt/bin')}`,
    })
    const { netfilter } = await collect(node, ['netfilter'], { address: '10.0.0.1', clock })
    expect(netfilter.rulesets['ip-nft']?.match(/^:KUBE-NODEPORTS/gm), 'one in each table').toHaveLength(2)
  })

  test.each([
    [
      'a chain that is there twice for good',
      { 'iptables-nft-save': `printf '*nat\\n:A - [0:0]\\n:A - [0:0]\\nCOMMIT\\n'` },
      /printed a chain twice: another program keeps writing rules/,
    ],
    ['a program that fails', { 'iptables-nft-save': 'echo no memory >&2; exit 4' }, /no memory/],
  ])('%s is an error', async (_name, programs, message) => {
    // Each look at the clock takes 5 s.
    const date = `[ "$1" = +%s ] || exec /bin/date "$@"; echo >>/run/looks; echo $((5 * $(wc -l </run/looks)))`
    const node = machine('n1', { programs: { ...programs, date } })
    await expect(collect(node, ['netfilter'], { address: '10.0.0.1', clock })).rejects.toThrow(message)
  })
})
