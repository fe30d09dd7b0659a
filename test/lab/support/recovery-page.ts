import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const page = readFileSync(join(import.meta.dirname, '../../../docs/recovery.md'), 'utf8')

/** The command of each numbered step under a heading of docs/recovery.md. */
export function commandsUnder(heading: string): (number: number) => string {
  const steps = page
    .split(`### ${heading}\n`)[1]
    .split(/\n##+ /)[0]
    .split(/\n(?=\d+\. )/)
  return (number) => {
    const step = steps.find((one) => one.startsWith(`${number}. `))
    return (/```sh\n\s*(.*)/.exec(step) ?? /run `(.*?)`/.exec(step))[1]
  }
}
