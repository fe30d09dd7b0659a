import { mkdir, readFile, writeFile } from 'node:fs/promises'
import type { ApiClient } from '../context.ts'
import { mergeNodeConfigs } from './agent-config.ts'
import { ciliumConfig, ciliumNodeConfigs, nodes } from './kube-paths.ts'
import type { Log } from './log.ts'

const mergedFile = (volumes: string) => `${volumes}/tmp/cilium-config.json`

/** `config`: cilium-config and the CiliumNodeConfigs of the node, merged for this pod; later changes need a new pod. */
export async function buildConfig(api: ApiClient, nodeName: string, volumes: string, log: Log): Promise<void> {
  const [config, node, nodeConfigs] = await Promise.all([
    api.get(ciliumConfig),
    api.get(`${nodes}/${nodeName}`),
    // The kind is not there before an operator has run once.
    api.list(ciliumNodeConfigs).catch(() => []),
  ])
  const merged = mergeNodeConfigs(config.data ?? {}, nodeConfigs, node.metadata.labels ?? {})
  await mkdir(`${volumes}/tmp`, { recursive: true })
  await writeFile(mergedFile(volumes), JSON.stringify(merged))
  log('info', 'Wrote configuration', { keys: Object.keys(merged).length })
}

export async function readMergedConfig(volumes: string): Promise<Record<string, string>> {
  return JSON.parse(await readFile(mergedFile(volumes), 'utf8')) as Record<string, string>
}
