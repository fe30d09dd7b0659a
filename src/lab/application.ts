import { isSea } from 'node:sea'
import { fileURLToPath } from 'node:url'

/** `commandLine` is the script behind `migrate`. The single executable has none. */
export const application = (): { commandLine: string } => ({
  commandLine: fileURLToPath(new URL('../cli/main.js', import.meta.url)),
})

/** What starts this program again. */
export const ownCommand = (): [string, ...string[]] =>
  isSea() ? [process.execPath] : [process.execPath, application().commandLine]

/** Where the nodes find the Node.js that runs this program. */
export const nodeOnNodes = '/usr/lib/migrate-lab/bin/node'

/**
 * What the nodes can read of this machine: [path here, path in the node].
 * @param shared the folder that a kit shares
 */
export const bindsOf = (shared?: string): (readonly [string, string])[] => [
  ...(isSea() ? [] : [[process.execPath, nodeOnNodes] as const]),
  ...(shared === undefined ? [] : [[shared, '/usr/lib/migrate-lab/app'] as const]),
]
