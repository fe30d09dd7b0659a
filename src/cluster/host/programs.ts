import { readableCommand } from '../../base/quote.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, onEachNode } from '../../model/steps/finding.ts'

/*
 * Rules are read with the host's iptables, unless that is older than 1.8.8 and hides matches (kubernetes#112477), and
 * written with the one that K3s uses. BusyBox's ip prints no JSON, and Ubuntu 24.04's garbles a VXLAN's
 * (runner-images#13669).
 *
 * Our units start with /usr/bin/env. With SELinux, one that starts a shell is initrc_t, whose ip and iptables may not
 * open our files. Read in CentOS Stream 9's policy.
 */

/** The programs that every run uses, and their packages. K3s brings most of them. */
const always = {
  bash: 'bash',
  gzip: 'gzip',
  ip: 'iproute2',
  nsenter: 'util-linux',
  'systemd-run': 'systemd',
  systemctl: 'systemd',
  timeout: 'coreutils',
  sha256sum: 'coreutils',
  base64: 'coreutils',
}

/** A program as a person must type it on a node: with its path, if only K3s has it. */
export const commandOn = ({ host }: NodeFacts, program: string): string =>
  host.bundled?.[program] === undefined ? program : readableCommand([host.bundled[program]])

const usesDnf = /^(rhel|centos|rocky|almalinux|ol|fedora|amzn)$/

/** How to install packages on a node. Their names are Debian's. */
export function installAdvice({ name, host: { os } }: NodeFacts, packages: readonly string[]): string {
  const names = [...new Set(packages)].join(' ')
  if (/^(debian|ubuntu|raspbian)$/.test(os.id)) return `on ${name}: apt-get install ${names}`
  if (usesDnf.test(os.id)) return `on ${name}: dnf install ${names.replace('iproute2', 'iproute')}`
  return `install ${names} with the package manager of ${name}`
}

export const programsInstalled: Rule = {
  checks: [about('programs', 'the nodes have the programs that migrate needs')],
  about: ['switches-pods', 'removes-rules', 'removes-leftovers'],
  step: 'hosts-fit',
  reads: ['host', 'netfilter'],
  onlyAtStart: true,
  find: (now, _run, check) =>
    onEachNode(now, 'netfilter', check, ({ rulesets, ipsets }, here, node) => {
      const setsUnread = ipsets === '' && Object.values(rulesets).some((text) => text?.includes('--match-set'))
      const needed = Object.entries({ ...always, ...(setsUnread && { ipset: 'ipset' }) })
      const missing = needed.filter(([program]) => node.host.commands[program] === false)
      const names = (programs: typeof needed) => programs.map(([program]) => program).join(', ')
      if (missing.length === 0) return here.fine(names(needed))
      const packages = missing.map(([, name]) => name)
      return here.blocks(`neither the node nor its K3s has ${names(missing)}`, installAdvice(node, packages))
    }),
  reason: "`migrate` uses the host's programs, or else those that K3s brings.",
  remedy: 'Install the package that the finding names.',
  restsOn: { own: 'the scripts that it runs on the nodes' },
  examples: [{ fires: { 'a1.host.commands.bash': false }, remedy: 'undo' }],
}
