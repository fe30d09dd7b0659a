/** Calls from a test to a program of its own in another namespace. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'

/** In the program, once it is ready. */
export function serve(functions: Record<string, (...args) => unknown>) {
  process.on('disconnect', () => process.exit())
  process.on('message', async ({ id, name, args }) => {
    try {
      process.send({ id, result: await functions[name](...args) })
    } catch (error) {
      process.send({ id, error: error.message })
    }
  })
  process.send({ id: 0 })
}

/** In the test. Resolves when the program is ready. */
export async function connect(child: ChildProcess) {
  const waiting = new Map()
  let said = ''
  child.stderr.on('data', (chunk) => {
    said += chunk
  })
  child.on('message', ({ id, result, error }) => {
    if (error === undefined) waiting.get(id).resolve(result)
    else waiting.get(id).reject(new Error(error))
  })
  const ended = once(child, 'exit').then(() => {
    for (const { reject } of waiting.values()) reject(new Error(`the program has ended: ${said}`))
  })
  const answerTo = (id: number) => new Promise((resolve, reject) => waiting.set(id, { resolve, reject }))
  await answerTo(0)
  return {
    call(name: string, ...args: unknown[]) {
      child.send({ id: waiting.size, name, args })
      return answerTo(waiting.size)
    },
    async stop() {
      child.disconnect()
      await ended
    },
  }
}
