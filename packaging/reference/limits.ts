import { limits } from '../../src/base/files/limits.ts'
import { table } from './markdown.ts'

const written = "inventory, values file, kubeconfig, Ansible's files"
const saved = 'facts, plan, baseline, journal'

const files: Record<keyof typeof limits, string> = {
  yamlBytes: written,
  yamlLines: written,
  yamlTokens: 'YAML',
  yamlDocuments: 'YAML',
  yamlValues: 'YAML',
  yamlCharacters: 'YAML',
  hosts: "inventory, also Ansible's",
  groups: "Ansible's inventory",
  memberships: "Ansible's inventory",
  jsonBytes: saved,
  jsonValues: saved,
  jsonCollections: saved,
  jsonKeys: saved,
  levels: 'YAML or JSON',
}

export const fileLimitTable = (): string =>
  table(
    ['file', 'at most', 'of'],
    Object.entries(limits).map(([key, { most, of }]) => [
      files[key as keyof typeof limits],
      most.toLocaleString('en'),
      of,
    ]),
  )
