import { chmod, realpath, stat } from 'node:fs/promises'
import { parseYamlFile } from '../base/files/yaml.ts'
import { withEntries } from '../base/yaml-entries.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { inventoryText, openText } from './load.ts'

/** Adds names to the list `accept` of an inventory file, and changes no other line. @throws InputError, FailedError */
export async function addToAccept(file: string, names: readonly string[]): Promise<void> {
  const before = inventoryText(file)
  const { value } = parseYamlFile(before, file)
  const accept = [...(Object(value).accept ?? []), ...names]
  const text = withEntries(before, { index: 0, value }, [{ path: ['accept'], value: accept }])
  // Every later command must be able to open it.
  openText(text, file, { checkFiles: false })
  const path = await realpath(file)
  const { mode } = await stat(path)
  await writeDurably(path, text)
  await chmod(path, mode)
}
