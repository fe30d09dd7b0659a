import { existsSync, readdirSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { defined } from '../../base/defined.ts'
import { InputError, unlessThrown } from '../../base/errors.ts'
import { limits, refusePast } from '../../base/files/limits.ts'
import { readNamed } from '../../base/files/read.ts'
import { lineAt, textOf } from '../../base/files/text.ts'
import { parseYamlFile, shorten } from '../../base/files/yaml.ts'
import { isMembers } from '../../base/files/yaml-value.ts'
import { untilFirstIssue } from '../../base/nesting.ts'
import { refuseOthers } from '../../engine/own-file.ts'
import { isHost } from '../schema.ts'
import { ansibleHosts } from './ansible.ts'
import { type Groups, iniGroups, yamlGroups } from './ansible-groups.ts'
import { type Host, hostOf, isLocal, keyFileOf } from './hosts.ts'

/** Where the cluster's nodes are found: through the API of a kubeconfig, or through one of these hosts. */
export type Source = { kind: 'kubeconfig'; file: string; text: string } | { kind: 'hosts'; hosts: readonly Host[] }

const next =
  'Name a server that ssh reaches: migrate init ADDRESS. Or name a file: a kubeconfig, an inventory of Ansible, or the list of hosts of k3sup or k0sctl'

/**
 * @param from `[user@]address[:port]`, or a file
 * @throws InputError when it is neither, or the file has no hosts
 */
export function readSource(from: string): Source {
  if (existsSync(from)) return readFile(from)
  const host = /[/\\]|\.(ya?ml|json|ini|cfg)$/i.test(from) ? null : hostOf(from)
  if (host === null || !isHost(host.address)) throw new InputError(`${from} is neither a file nor an address`, { next })
  return { kind: 'hosts', hosts: [host] }
}

function readFile(file: string): Source {
  const text = readOwn(file)
  if (!isYaml(file, text)) return checked(file, hostsOfAnsible(file, iniGroups(text, file)))
  // Copied from a web page. To YAML, such a key and its value are one text.
  const glued = text.search(/^ *[\w.-]+:\u00a0/m)
  if (glued !== -1)
    throw new InputError(`${file}:${lineAt(text, glued)} a no-break space follows the colon; use a plain one`, {
      next: `Fix ${file}`,
    })
  const yaml = parseYamlFile(text, file)
  const { value } = yaml
  if (isKubeconfig(value)) return { kind: 'kubeconfig', file, text }
  return checked(file, k3supHosts(value) ?? k0sctlHosts(value) ?? hostsOfAnsible(file, yamlGroups(yaml)))
}

/** By its name or its first line, never by whether it parses: a broken YAML file, read as INI, has a host in each line. */
function isYaml(file: string, text: string): boolean {
  const first = text.split('\n').find((line) => !/^\s*([#;]|$)/.test(line)) ?? ''
  return /\.(ya?ml|json)$/i.test(file) || /^(---|%YAML|-(\s|$)|\{|\[\s*(\{|$)|\S*[^\s:]\s?:(\s|$))/.test(first.trim())
}

function checked(file: string, hosts: readonly Host[]): Source {
  if (hosts.length === 0) throw new InputError(`${file} names no hosts that ssh could reach`, { next })
  refusePast(limits.hosts, hosts.length, file)
  for (const { name, address, ssh } of hosts) {
    const refuse = (what: string) =>
      new InputError(`${file}: ${shorten(name ?? address)}: ${what}`, { next: `Fix ${file}` })
    if (!isHost(address)) throw refuse(`${shorten(JSON.stringify(address))} is neither an IP address nor a host name`)
    if (!z.int().min(1).max(65_535).optional().safeParse(ssh.port).success)
      throw refuse('its port is not a number from 1 to 65535')
  }
  return { kind: 'hosts', hosts }
}

/** A kubeconfig names commands to run, and the others name hosts and keys: nobody else may be able to change them. */
function readOwn(file: string): string {
  if (unlessThrown(() => statSync(file))?.isDirectory())
    throw new InputError(`${file} is a folder`, {
      next: 'Name the file in that folder that lists the hosts, such as hosts.ini',
    })
  return textOf(readNamed(file, refuseOthers, next), file)
}

/** Also one that lacks a part, so that the error is about that. */
const isKubeconfig = (value: unknown): boolean =>
  isMembers(value) && (value.kind === 'Config' || Array.isArray(value.clusters))

/** The file of `k3sup plan`. */
function k3supHosts(value: unknown): Host[] | null {
  const devices = z.array(z.object({ hostname: z.string(), ip: z.string() })).safeParse(value, untilFirstIssue)
  return devices.success ? devices.data.map(({ hostname, ip }) => ({ name: hostname, address: ip, ssh: {} })) : null
}

const access = z.object({ address: z.string(), user: z.string().optional(), port: z.number().optional() })
const k0sctl = z.object({
  spec: z.object({
    hosts: z.array(
      z.object({
        role: z.string().optional(),
        ssh: access.extend({ keyPath: z.string().optional(), bastion: access.optional() }).optional(),
        /** Connects with the ssh program and its configuration, as `migrate` does. */
        openSSH: access.extend({ keyPath: z.string().optional() }).optional(),
      }),
    ),
  }),
})

/** `spec.hosts` of k0sctl.yaml, and of programs that took over its form. */
function k0sctlHosts(value: unknown): Host[] | null {
  const found = k0sctl.safeParse(value, untilFirstIssue)
  if (!found.success) return null
  return found.data.spec.hosts
    .toSorted((a, b) => Number(a.role === 'worker') - Number(b.role === 'worker'))
    .flatMap(({ ssh, openSSH }) => {
      const settings = ssh ?? openSSH
      if (settings === undefined || isLocal(settings.address)) return []
      const { address, user, port, keyPath } = settings
      const bastion = ssh?.bastion
      const proxyJump = bastion && `${bastion.user ?? 'root'}@${bastion.address}:${bastion.port ?? 22}`
      // root is k0sctl's own default.
      const own = { user: user ?? (ssh && 'root'), port, identityFile: keyFileOf(keyPath), proxyJump }
      return { name: null, address, ssh: defined(own) }
    })
}

function hostsOfAnsible(file: string, groups: Groups): Host[] {
  return ansibleHosts(file, groups, (path) =>
    Object.assign(
      {},
      ...filesOf(join(dirname(file), path))
        .map((one) => parseYamlFile(readOwn(one), one).value)
        .filter(isMembers),
    ),
  )
}

/** Ansible skips hidden files, editors' backups and other endings, such as README.md. */
const isVarsFile = (name: string): boolean => /^[^.]*[^.~]$|^[^.].*\.(ya?ml|json)$/.test(name)

/** `group_vars/all` is a folder, or a file with one of these endings. */
function filesOf(path: string): string[] {
  const found = ['', '.yml', '.yaml', '.json'].map((ending) => path + ending).filter((one) => existsSync(one))
  return found.flatMap((one) =>
    statSync(one).isDirectory()
      ? readdirSync(one, { withFileTypes: true }).flatMap((entry) =>
          entry.isFile() && isVarsFile(entry.name) ? join(one, entry.name) : [],
        )
      : one,
  )
}
