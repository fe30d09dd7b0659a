import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Command } from 'commander'
import { watchFiles } from '../evidence/watch/files.ts'
import { table } from '../report/table.ts'
import { commonOptions, printResult } from './call.ts'
import { writeNamed } from './files.ts'

export async function writeWatch(folder: string, _flags: object, self: Command): Promise<void> {
  const { json, terminal } = commonOptions(self)
  const files = watchFiles()
  await writeNamed(folder, async () => {
    // Nothing in them is secret, and Prometheus must be able to read them.
    await mkdir(folder, { recursive: true })
    for (const { name, text } of files) await writeFile(join(folder, name), text)
  })
  const rows = files.map(({ name, reader }) => [join(folder, name), reader])
  printResult(json, { kind: 'watch', folder, files: files.map(({ name }) => name) }, () => table(rows, terminal.width))
}
