/** `npm run test:nodes`: what every change must pass, and `npm test` leaves out. */
import { program } from 'commander'
import { runLanes, vitest } from './setup/lanes.ts'
import { withNodes } from './setup/parts.ts'
import { prepareMachine } from './setup/prepare.ts'

program
  .name('npm run test:nodes --')
  .argument('[files...]', 'run only the test files with this in their path')
  .option('--yes', 'install and change what it lists, without asking', false)
  .parse()
const files = program.args

await prepareMachine({ yes: program.opts().yes })
process.exitCode = await runLanes(
  files.length === 0
    ? withNodes
    : [[{ title: files.join(', '), argv: [...vitest('machine', 'lab', 'campaign', 'memory'), ...files] }]],
)
console.log('\nLeft out: npm test, and the slow tests, which this lists: npm run test:slow -- --list')
