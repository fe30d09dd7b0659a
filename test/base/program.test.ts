import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { mustRun, run, startInBackground } from '../../src/base/program.ts'

test('a program gets its arguments, input and variables, and its outputs come back', async () => {
  const odd = ['-n', '', "it's", '$HOME `id` "x"', 'a\nb']
  expect(await run(['printf', '<%s>', ...odd])).toEqual({
    code: 0,
    stdout: odd.map((word) => `<${word}>`).join(''),
    stderr: '',
  })
  expect(await run(['cat'], { stdin: 'héllo' })).toMatchObject({ code: 0, stdout: 'héllo' })
  expect(await run(['cat'])).toMatchObject({ code: 0, stdout: '' })
  const env = { FIRST: '1', HOME: undefined }
  expect(await run(['sh', '-c', 'echo "$FIRST$HOME"; pwd'], { env, cwd: '/' })).toMatchObject({
    stdout: '1\n/\n',
  })
})

test('the exit code is what a shell would give', async () => {
  expect(await run(['sh', '-c', 'echo no >&2; exit 3'])).toEqual({ code: 3, stdout: '', stderr: 'no\n' })
  expect((await run(['sh', '-c', 'kill -9 $$'])).code).toBe(137)
  // With a folder in PATH that this user can't read, a shell gives 126.
  expect(await run(['no-such-program'], { env: { PATH: '/usr/bin:/bin' } })).toMatchObject({
    code: 127,
    stderr: expect.stringContaining('not found'),
  })
  expect((await run(['sleep', '60'], { signal: AbortSignal.timeout(50) })).code).toBe(143)
})

test('a program may end without reading its input', async () => {
  expect((await run(['true'], { stdin: 'x'.repeat(1_000_000) })).code).toBe(0)
})

test('a program that must succeed and does not: the error has its last words', async () => {
  expect(await mustRun(['echo', 'yes'])).toBe('yes\n')
  await expect(mustRun(['sh', '-c', 'echo why >&2; exit 4'])).rejects.toThrow(/exited with 4: why/)
})

test('in the background, outputs go to a file', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'program-'))
  const file = openSync(join(folder, 'output'), 'a')
  const ended = startInBackground(['sh', '-c', 'echo out; echo err >&2; exit 5'], file)
  closeSync(file)
  expect((await ended).code).toBe(5)
  expect(readFileSync(join(folder, 'output'), 'utf8')).toBe('out\nerr\n')
  rmSync(folder, { recursive: true })
})
