import { asCalled } from '../base/called.ts'
import { migrate } from './root-command.ts'
import { ignoreClosedPipe } from './terminal.ts'

/** Runs the command line of this process. */
export async function start(args: readonly string[]): Promise<void> {
  for (const stream of [process.stdout, process.stderr]) {
    ignoreClosedPipe(stream)
    // All text for people passes here. JSON is for programs: it does not depend on the name.
    const write = stream.write.bind(stream)
    const isText = (part: unknown) => typeof part === 'string' && !/^[[{]/.test(part)
    stream.write = (part: string | Uint8Array, ...rest: unknown[]) =>
      Reflect.apply(write, stream, [isText(part) ? asCalled(String(part)) : part, ...rest])
  }
  process.exitCode = await migrate(args)
}
