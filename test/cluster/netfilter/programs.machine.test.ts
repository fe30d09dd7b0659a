import { describe, expect, test } from 'vitest'
import { mustRun, script } from '../../../src/access/ssh/run.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { machine } from '../../collect/machine.ts'

const bundled = '/var/lib/rancher/k3s/data/current/bin'
const functions = shellFile(import.meta.url, '../../../src/cluster/netfilter/restorer.sh')

interface Host {
  /** Versions of the host's programs. Absent: it has none. */
  iptables?: string
  ipset?: string
  flags?: string
  files?: Record<string, string>
}

/** Whose program reads rules, writes rules, and handles sets. K3s has iptables 1.8.11 and ipset 7.16. */
async function chosen({ iptables, ipset, flags = '', files = {} }: Host): Promise<string[]> {
  const xtables = (version: string, prefix = '') =>
    ['save', 'restore'].map((verb) => [
      `${prefix}iptables-nft-${verb}`,
      `echo iptables-${verb} v${version} '(nf_tables)'`,
    ])
  const sets = (version: string, prefix = '') => [[`${prefix}ipset`, `echo ipset v${version}, protocol version: 7`]]
  const node = machine('n1', {
    files: {
      ...files,
      ...Object.fromEntries([...xtables('1.8.11', `${bundled}/aux/`), ...sets('7.16', `${bundled}/`)]),
    },
    programs: {
      ...Object.fromEntries([...(iptables ? xtables(iptables) : []), ...(ipset ? sets(ipset) : [])]),
      systemctl: `case $1 in list-unit-files) echo k3s.service ;;
show) echo 'ExecStart={ path=/opt/k3s ; argv[]=/opt/k3s agent ${flags} ; ignore_errors=no }' ;; esac`,
    },
    // Hides the programs of this machine.
    setup: `chmod -R 755 ${bundled}
mkdir /mnt/sbin /mnt/sbin-work; sbin=$(readlink -f /sbin)
mount -t overlay -o lowerdir=$sbin,upperdir=/mnt/sbin,workdir=/mnt/sbin-work none $sbin
rm -f $sbin/iptables* $sbin/ipset`,
  })
  const asks = `set -eu\n${functions}\nxtables_saver ip-nft\nxtables_restorer ip-nft\nipset_program`
  const { stdout } = await mustRun(node, { ...script('choose', asks, []), mode: 'read', timeoutMs: 30_000 })
  return stdout
    .trim()
    .split('\n')
    .map((path) => (path.startsWith(bundled) ? 'K3s' : 'host'))
}

const config = '/etc/rancher/k3s/config.yaml'
const recent = { iptables: '1.8.10', ipset: '7.19' }

describe('whose programs read rules, write rules and handle sets', () => {
  test.each<[string, Host, string]>([
    ['a host without any', {}, 'K3s K3s K3s'],
    ['recent ones', recent, 'host host host'],
    ['an iptables that misprints marks, and an older ipset', { iptables: '1.8.7', ipset: '7.5' }, 'K3s host K3s'],
    ['prefer-bundled-bin as a flag', { ...recent, flags: '--prefer-bundled-bin' }, 'host K3s host'],
    ['the same in a file', { ...recent, files: { [config]: 'prefer-bundled-bin: "true"\r\n' } }, 'host K3s host'],
    [
      'a drop-in that switches it off',
      {
        ...recent,
        files: { [config]: 'prefer-bundled-bin: true\n', [`${config}.d/a.yml`]: 'prefer-bundled-bin: false' },
      },
      'host host host',
    ],
    [
      'a flag that switches it off',
      { ...recent, flags: '--prefer-bundled-bin=false', files: { [config]: 'prefer-bundled-bin: true\n' } },
      'host host host',
    ],
  ])('%s', async (_name, host, expected) => {
    expect((await chosen(host)).join(' ')).toBe(expected)
  })
})
