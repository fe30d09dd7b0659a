import { asCalled } from '../base/called.ts'
import { migrate } from './root-command.ts'

/** Runs the command line of this process. */
export async function start(args: readonly string[]): Promise<void> {
  for (const stream of [process.stdout, process.stderr]) {
    // The reader of the output may have ended, as in `| head`. A run goes on without it.
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE') throw error
    })
    // All text for people passes here. JSON is for programs: it does not depend on the name.
    const write = stream.write.bind(stream)
    const isText = (part: unknown) => typeof part === 'string' && !/^[[{]/.test(part)
    stream.write = (part: string | Uint8Array, ...rest: unknown[]) =>
      Reflect.apply(write, stream, [isText(part) ? asCalled(String(part)) : part, ...rest])
  }
  process.exitCode = await migrate(args)
}
