import { chmod, realpath, stat } from 'node:fs/promises'
import { isSeq, parseDocument } from 'yaml'
import { writeDurably } from '../engine/durable-file.ts'
import { inventoryText, openText } from './load.ts'

/** Adds names to the list `accept` of an inventory file, and keeps its comments. @throws InputError, FailedError */
export async function addToAccept(file: string, names: readonly string[]): Promise<void> {
  const document = parseDocument(inventoryText(file))
  if (!isSeq(document.get('accept'))) document.set('accept', document.createNode(document.toJS().accept ?? []))
  for (const name of names) document.addIn(['accept'], name)
  const text = document.toString({ lineWidth: 0 })
  // Every later command must be able to open it.
  openText(text, file, { checkFiles: false })
  const path = await realpath(file)
  const { mode } = await stat(path)
  await writeDurably(path, text)
  await chmod(path, mode)
}
