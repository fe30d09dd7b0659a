/** `npm test`: all that needs only Node. */
import { runLanes } from './setup/lanes.ts'
import { anywhere, withNodes } from './setup/parts.ts'

if (process.argv.length > 2) {
  console.error('npm test takes no arguments. To run one file: npx vitest run FILE')
  process.exit(2)
}

process.exitCode = await runLanes(anywhere)
console.log(['\nLeft out:', ...withNodes.flat().map(({ title }) => title)].join('\n  - '))
console.log('To run these, on Debian or Ubuntu: sudo env "PATH=$PATH" npm run test:nodes')
