import { z } from 'zod'
import { textOf } from '../../access/ssh/text.ts'
import { FailedError, unlessThrown } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { type Facts, type NodeFacts, withNode } from '../../model/facts/facts.ts'
import type { Family, Part } from '../../model/facts/family.ts'
import { pathSchema } from '../../model/facts/names.ts'
import { shownValue, shownVariable } from '../../model/facts/secrets.ts'
import type { Sections } from '../../model/facts/sections.ts'
import { defaultBinDir, defaultConfDir } from '../host/cni-files.ts'
import { splitWords } from '../netfilter/ruleset.ts'
import { effectiveFlags, expandVariables, type FlagSources, type Flags } from './effective-flags.ts'
import { configForFlags, shownFile } from './shown-files.ts'
import { shownWords } from './shown-flags.ts'
import { execWords, parseUnit, property, type UnitFacts } from './unit.ts'

/** A file that K3s reads. `text` has marks: see shown-files.ts. */
const textFileSchema = z.object({
  /** See `shownDigest`. */
  sha256: z.string(),
  mode: z.number(),
  uid: z.number(),
  gid: z.number(),
  text: z.string(),
})
type TextFile = z.infer<typeof textFileSchema>

/** `from`: path of the file that sets the flag, or `default`. */
const flagSchema = z.object({ value: z.string(), from: z.string() })

/** K3s as installed on the node. */
export const k3sSchema = z.object({
  version: z.string(),
  /** By path: the unit, its drop-ins and environment files, config.yaml, config.yaml.d/*. */
  files: z.record(pathSchema, textFileSchema),
  /** The flags that matter to a change of CNI, by name: see known-flags.ts. */
  flags: z.record(z.string(), flagSchema),
  /** This and all that follow are absent in facts of an older version. Flags that are set and not supported, or not known. */
  otherFlags: z.array(z.object({ name: z.string(), from: z.string() })).exactOptional(),
  /** Those of the `compared` flags that are set. */
  settings: z.record(z.string(), z.string()).exactOptional(),
  /** The entries of flags such as `kubelet-arg`, masked as in `files`. */
  passedOn: z.record(z.string(), z.array(z.string())).exactOptional(),
  /** Those entries, as `FLAG/KEY`, that K3s was started without, or with another value. Also absent if there are none. */
  editedArguments: z.array(z.string()).exactOptional(),
  /** Further files that K3s reads at its start, and that were written or deleted since. Also absent if there are none. */
  newerFiles: z.array(z.string()).exactOptional(),
  /** The files that give an external datastore's address, and were written since K3s started. Also absent if there are none. */
  newerDatastoreFiles: z.array(z.string()).exactOptional(),
  /** Files of the unit whose edits systemd has not loaded. Also absent if there are none. */
  unloadedFiles: z.array(z.string()).exactOptional(),
  /** The add-ons that a server's `disable` names. Also absent if there are none. */
  disabled: z.array(flagSchema).exactOptional(),
  /** What `node-label` gives, masked as in `files`. Also absent if there are none. */
  nodeLabels: z.record(z.string(), z.string()).exactOptional(),
  /** A server's variables that configure flannel, such as K3S_FLANNEL_VXLAN_VNI. Also absent if there are none. */
  flannelVariables: z.record(z.string(), flagSchema).exactOptional(),
  /** The configuration file that K3s reads. Its drop-ins are in the folder of that name with `.d`. */
  config: z.string().exactOptional(),
  /** Of K3s' files, those that cannot be written, such as on a read-only file system. */
  readOnly: z.array(pathSchema).exactOptional(),
  /** Where the program is, if `k3s` is not found by its name. */
  notInPath: pathSchema.exactOptional(),
  /** Where containerd looks for CNI configurations and plugins now, from its config.toml. */
  cni: z.object({ confDir: pathSchema, binDir: pathSchema }),
  /** Whether there is a template of containerd's configuration: config.toml.tmpl or config-v3.toml.tmpl. */
  containerdTemplate: z.boolean(),
  /** Whether it only adds to K3s' own configuration, and names no CNI directory. Absent in facts of an older version. */
  templateKeepsCni: z.boolean().exactOptional(),
  /** Whether the API answers on 127.0.0.1:6444, its local address on servers and agents. */
  localApi: z.boolean(),
})
type K3sFacts = z.infer<typeof k3sSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    k3s: K3sFacts
  }
}

/** Of all files together, in base64. Larger ones take seconds to parse. */
const mostTextLength = 400_000
const mostPaths = 100

/** Whatever its exit code is: find fails for a file that does not exist, and still lists the others. */
const pathsIn = (sections: Sections, name: string): string[] =>
  textOf(sections.get(name)?.stdout ?? Buffer.of())
    .split('\n', mostPaths)
    .filter((path) => path !== '')

/** The node reads flags only roughly. So it says by which flag a file would count, and that is checked here. */
function newerFilesIn(sections: Sections, { settings, passedOn }: Pick<Flags, 'settings' | 'passedOn'>): string[] {
  const ofKubelet = passedOn['kubelet-arg']
    ?.map((one) => one.replace(/^-+/, ''))
    .findLast((one) => one.startsWith('config='))
  return pathsIn(sections, 'k3s.newer').flatMap((line) => {
    const [, flag, path = line] = /^(config|private-registry)=(.*)/.exec(line) ?? []
    const counts = flag === undefined || (flag === 'config' ? line === ofKubelet : (settings[flag] ?? path) === path)
    return counts ? path : []
  })
}

/** Whether one of K3s' files has the flag or the variable for an external datastore. */
export const namesDatastore = (text: string): boolean => /^[^#\n]*datastore[-_]endpoint/im.test(text)

/** The address may also stand in a variable of any name, which the unit's command has. */
function newerDatastoreFilesIn(sections: Sections, files: Record<string, TextFile>, show: string): string[] {
  const [, written = ''] = /datastore-endpoint[= ](\S*)/.exec(execWords(show).join(' ')) ?? []
  const used = [...written.matchAll(/\$\{?(\w+)/g)].map(([, name]) => `${name}=`)
  return pathsIn(sections, 'k3s.written').filter((path) => {
    const text = files[path]?.text ?? ''
    return namesDatastore(text) || used.some((start) => text.includes(start))
  })
}

/** Three fields for each file: its path, `mode uid gid sha256`, and its text as base64. */
function textFiles(sections: Sections): Record<string, TextFile> {
  const fields = sections.fields('k3s.files')
  const files: Record<string, TextFile> = {}
  let length = 0
  for (let at = 0; at < fields.length; at += 3) {
    const [path = '', meta = '', text = ''] = fields.slice(at, at + 3)
    const [, mode, uid, gid, sha256] = /^([0-7]+) (\d+) (\d+) ([0-9a-f]{64})$/.exec(meta) ?? []
    length += text.length
    if (length > mostTextLength) throw new FailedError(`k3s.files: ${path}: K3s' files are larger than migrate accepts`)
    if (!sha256) throw new FailedError(`k3s.files: ${path}: expected mode, owner and digest, got ${meta.slice(0, 80)}`)
    files[path] = {
      sha256,
      mode: Number.parseInt(mode ?? '', 8),
      uid: Number(uid),
      gid: Number(gid),
      text: textOf(Buffer.from(text, 'base64')),
    }
  }
  return files
}

/** Variables of the unit itself, then those of its environment files, in the order in which systemd sets them. It ignores a line with `export`. */
function variables(show: string, files: Record<string, TextFile>, fragmentPath: string): FlagSources['env'] {
  const ofUnit = splitWords(property(show, 'Environment') ?? '').map((word) => ({
    line: word,
    from: fragmentPath,
  }))
  const paths = [...show.matchAll(/^EnvironmentFiles=(.*) \(ignore_errors=\w+\)$/gm)].map((match) => match[1] ?? '')
  const ofFiles = paths.flatMap((path) => (files[path]?.text ?? '').split('\n').map((line) => ({ line, from: path })))
  return [...ofUnit, ...ofFiles].flatMap(({ line, from }) => {
    const [, name, value] = /^([A-Z][A-Z0-9_]*)=(.*)$/.exec(line.trim()) ?? []
    return name === undefined ? [] : [{ name, value: (value ?? '').replace(/^(['"])(.*)\1$/, '$2'), from }]
  })
}

/** Without flannel K3s writes no CNI section, and containerd uses its defaults. */
function cniDirs(sections: Sections): K3sFacts['cni'] {
  const section = sections.optional('k3s.cni') ?? ''
  const value = (key: string) =>
    new RegExp(`^[ \\t]*${key}[ \\t]*=[ \\t]*(?:\\[\\s*)?["']([^"']*)["']`, 'm').exec(section)?.[1]
  return {
    confDir: value('conf_dir') ?? defaultConfDir,
    binDir: value('bin_dirs?') ?? defaultBinDir,
  }
}

/** The file that sets ExecStart: the last drop-in that does, or else the unit. */
const execStartFile = (unit: UnitFacts, dropIns: readonly string[], files: Record<string, TextFile>): string =>
  dropIns.findLast((path) => /^ExecStart=./m.test(files[path]?.text ?? '')) ?? unit.fragmentPath

/** An empty value stays empty, because K3s takes it for none. */
function shownSources({ role, args, files, env }: FlagSources): FlagSources {
  const words = shownWords(args.map(({ text }) => text))
  return {
    role,
    args: args.map(({ text, from }, at) => ({
      text: /^(--?[a-z0-9-]+=)?$/.test(text) ? text : (words[at] ?? ''),
      from,
    })),
    files: files.map(({ path, text }) => ({ path, text: configForFlags(text) })),
    env: env.map((one) => ({ ...one, value: one.value && shownVariable(one.name, one.value) })),
  }
}

/** Only `passedOn` still has its secrets, so that the reader of the facts can compare them with those of K3s' start. */
export const k3sFamily: Family<K3sFacts> = {
  script: shellFile(import.meta.url, './read-k3s.sh'),
  parse(sections) {
    const show = sections.text('k3s.show')
    const unit = parseUnit(sections.text('k3s.unit'), show, sections.optional('k3s.other') ?? '')
    const files = textFiles(sections)
    const config = sections.text('k3s.config')
    const dropIns = (property(show, 'DropInPaths') ?? '').split(' ').filter((path) => path !== '')
    const version = /^k3s version (\S+)/m.exec(sections.text('k3s.version'))?.[1]
    if (version === undefined) throw new FailedError('k3s.version: expected "k3s version v1.x.y+k3sN"')
    const configs = Object.keys(files).filter((path) => path === config || path.startsWith(`${config}.d/`))
    const env = variables(show, files, unit.fragmentPath)
    const from = execStartFile(unit, dropIns, files)
    const sources: FlagSources = {
      role: unit.role,
      args: expandVariables(
        execWords(show)
          .slice(2)
          .map((text) => ({ text, from })),
        env,
      ),
      // K3s reads config.yaml first, then the drop-ins by name. Sorted paths have the same order.
      files: configs.sort().map((path) => ({ path, text: files[path]?.text ?? '' })),
      env,
    }
    const known = shownSources(sources)
    const { flags, settings, passedOn, others, disabled, nodeLabels } = effectiveFlags(known)
    const shown = Object.entries(files).map(([path, file]) => [
      path,
      { ...file, text: shownFile(path, file.text, configs.includes(path)) },
    ])
    // An agent takes the servers' values in place of its own: `createFlannelConf` in K3s' pkg/agent/flannel/setup.go.
    const ofFlannel = known.env.flatMap(({ name, ...given }) =>
      unit.role === 'server' && name.startsWith('K3S_FLANNEL_VXLAN_') ? [[name, given] as const] : [],
    )
    const program = (sections.optional('k3s.program') ?? '').trim()
    const readOnly = (sections.optional('k3s.readonly') ?? '').split('\n').filter((path) => path !== '')
    const [newerFiles, unloadedFiles] = [
      newerFilesIn(sections, { settings, passedOn }),
      pathsIn(sections, 'k3s.unloaded'),
    ]
    const newerDatastoreFiles = flags['datastore-endpoint'] ? newerDatastoreFilesIn(sections, files, show) : []
    return {
      version,
      files: Object.fromEntries(shown),
      flags,
      otherFlags: others,
      settings,
      passedOn: unlessThrown(() => effectiveFlags(sources).passedOn) ?? passedOn,
      ...(newerFiles.length > 0 && { newerFiles }),
      ...(newerDatastoreFiles.length > 0 && { newerDatastoreFiles }),
      ...(unloadedFiles.length > 0 && { unloadedFiles }),
      ...(disabled && { disabled }),
      ...(nodeLabels && { nodeLabels }),
      ...(ofFlannel.length > 0 && { flannelVariables: Object.fromEntries(ofFlannel) }),
      config: shownValue(config),
      readOnly,
      ...(program === '' ? {} : { notInPath: program }),
      cni: cniDirs(sections),
      containerdTemplate: (sections.optional('k3s.template') ?? '').trim() !== '',
      templateKeepsCni: sections.optional('k3s.cnitemplate') === '',
      localApi: sections.get('k3s.localapi')?.code === 0,
    }
  },
}

export const cniDirsPart: Part<'k3s'> = {
  family: 'k3s',
  script: shellFile(import.meta.url, './read-cni-dirs.sh'),
  update: (before, sections) => ({ ...before, cni: cniDirs(sections) }),
}

/** Where containerd looks while K3s runs flannel. */
export const bundledCni = {
  confDir: '/var/lib/rancher/k3s/agent/etc/cni/net.d',
  binDir: '/var/lib/rancher/k3s/data/cni',
}

/**
 * Whether the running K3s runs flannel. Its files may have changed since it started, so containerd's configuration is
 * asked: K3s writes it at each start, and without flannel it leaves the CNI section out.
 */
export const runsFlannel = ({ k3s }: Pick<NodeFacts, 'k3s'>): boolean => k3s.cni.confDir !== defaultConfDir

/** The facts after K3s was started on a node, with flannel or without. */
export function withFlannel(facts: Facts, target: string, flannel: boolean): Facts {
  const cni = flannel ? bundledCni : { confDir: defaultConfDir, binDir: defaultBinDir }
  return withNode(facts, target, (node) => ({ k3s: { ...node.k3s, cni } }))
}
