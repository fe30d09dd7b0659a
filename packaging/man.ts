/** `dist/cni-migrate.1`, the man page: the same texts as `--help`. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import type { Command } from 'commander'
import { asCalled } from '../src/base/called.ts'
import { toolVersion } from '../src/base/version.ts'
import { rootCommand } from '../src/cli/root-command.ts'
import { wrap } from '../src/report/table.ts'

const name = 'cni-migrate'

/** Text in which nothing is an escape of roff. */
const roff = (text: string): string =>
  asCalled(text, name)
    .replace(/\s+/g, ' ')
    .replace(/[\\"-]/g, (character) => ({ '\\': '\\e', '"': '\\(dq', '-': '\\-' })[character] ?? character)

/** Lines of text, none of which is a request. */
const lines = (text: string): string[] =>
  text === '' ? [] : wrap(roff(text), 78).map((line) => line.replace(/^(?=[.'])/, '\\&'))

const item = (term: string, text: string) => ['.TP', `.B ${roff(term)}`, ...lines(text)]

/** Arguments and options, and what `--help` prints below them: examples, runbooks, exit codes. */
function details(command: Command, known: readonly string[], heading: (text: string) => string[]): string[] {
  const help = command.createHelp()
  const printed: string[] = []
  command.configureOutput({ writeOut: (text) => printed.push(text) }).outputHelp()
  // The first part is what Commander lays out.
  const below = printed.slice(1).join('')
  return [
    ...help.visibleArguments(command).flatMap((one) => item(help.argumentTerm(one), help.argumentDescription(one))),
    ...help
      .visibleOptions(command)
      .filter(({ flags }) => !known.includes(flags))
      .flatMap((one) => item(help.optionTerm(one), help.optionDescription(one))),
    ...below
      .trim()
      .split(/\n+(?=\S| {2}\S)/)
      .flatMap((part) => {
        if (!part.startsWith(' ')) return part === '' ? [] : heading(part)
        const [term = '', ...text] = part.trim().split(/\s{2,}/)
        return item(term, text.join(' '))
      }),
  ]
}

export const leaves = (command: Command): readonly Command[] =>
  command.commands.length === 0 ? [command] : command.commands.flatMap(leaves)

export async function manPage(date: string): Promise<string> {
  const root = await rootCommand(['fleet', 'lab', 'rehearse'])
  const common = root.createHelp().visibleOptions(root)
  const known = common.map(({ flags }) => flags)
  const page = [
    `.TH ${roff(name.toUpperCase())} 1 ${date} "${roff(`${name} ${toolVersion()}`)}"`,
    // No justified lines and no hyphens: names are copied.
    '.ad l',
    '.nh',
    '.SH NAME',
    `${roff(name)} \\- move a running K3s cluster from flannel to Cilium`,
    '.SH SYNOPSIS',
    `.B ${roff(name)}`,
    '[options] command',
    '.SH DESCRIPTION',
    ...lines(root.description()),
    '.SH OPTIONS',
    ...details(root, [], (text) => [`.SH ${roff(text.replace(':', '').toUpperCase())}`]),
    '.SH COMMANDS',
    ...leaves(root).flatMap((command) => [
      `.SS ${roff(command.createHelp().commandUsage(command))}`,
      ...lines(command.description()),
      ...details(command, known, (text) => ['.PP', roff(text)]),
    ]),
  ]
  return `${page.join('\n')}\n`
}

if (import.meta.main) {
  const folder = fileURLToPath(new URL('../dist', import.meta.url))
  mkdirSync(folder, { recursive: true })
  writeFileSync(`${folder}/${name}.1`, await manPage(new Date().toISOString().slice(0, 10)))
}
