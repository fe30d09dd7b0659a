/** A build of the nodes' program with Go's race detector. It takes the place of the one that a node was sent, under the same name. */
import { join } from 'node:path'
import { goEnvironment, sourceFolder } from '../../src/access/program/builds.ts'
import { cacheFolder, findGo } from '../../src/access/program/toolchain.ts'
import type { Node } from '../../src/access/ssh/node.ts'
import { mustRun } from '../../src/base/program.ts'
import { digest, programs } from './program.ts'

const built = join(cacheFolder(), `node-program-${digest}.race`)
const reports = '/var/lib/race'

/** GORACE for the node's processes. Otherwise each would sleep for a second at its end. */
export const raceOptions = `atexit_sleep_ms=0 log_path=${reports}`

/** It shares Go's cache with `go test -race`. */
export async function buildWithRaceDetector(): Promise<void> {
  const env = { ...goEnvironment, GOOS: 'linux', CGO_ENABLED: '1' }
  await mustRun([await findGo(console.log), 'build', '-race', '-ldflags=-s -w', '-o', built], {
    cwd: sourceFolder(),
    env,
  })
}

export const withRaceDetector = (node: Pick<Node, 'name' | 'run'>): Pick<Node, 'name' | 'run'> => ({
  name: node.name,
  async run(command) {
    const outcome = await node.run(command)
    if (command.argv.includes('put-program')) {
      const argv = ['sh', '-ec', 'cp "$0" "$1/.$$"; mv "$1/.$$" "$1/$2.visit"', built, programs, digest]
      const replaced = await node.run({ ...command, argv, stdin: '' })
      if (replaced.kind !== 'exited' || replaced.code !== 0) return replaced
    }
    return outcome
  },
})

/** A script that prints the races which the node's processes have found. */
export const showRaces = `for file in ${reports}.*; do [ ! -e "$file" ] || cat "$file"; done`
