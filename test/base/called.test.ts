import { expect, test } from 'vitest'
import { asCalled } from '../../src/base/called.ts'
import { rootCommand } from '../../src/cli/root-command.ts'

test('every command is named as the program was called', async () => {
  const { commands } = await rootCommand([])
  expect(commands.length).toBeGreaterThan(15)
  for (const name of commands.map((one) => one.name()))
    expect(asCalled(`To do: migrate ${name}`, 'cni-migrate')).toBe(`To do: cni-migrate ${name}`)
})

test.each([
  'before you migrate: journalctl -u k3s',
  'pod migrate is on s1',
  'bundle exec rails db:migrate status',
  'cni-migrate plan',
  '/usr/lib/migrate plan',
])('not a command of ours, so it stays: %s', (text) => {
  expect(asCalled(text, 'cni-migrate')).toBe(text)
})
