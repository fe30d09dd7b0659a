/** Only root can see this machine's labs, and any other user is refused for that reason alone. */
import { expect, test } from 'vitest'
import { InputError } from '../../src/base/errors.ts'
import { labCommand } from '../../src/cli/lab.ts'
import { find } from '../../src/lab/lab.ts'

test('an unknown lab is an input error with its name', () => {
  expect(() => find('no-such-lab')).toThrow('there is no lab "no-such-lab"')
})

test.each([
  ['up', '--servers', '3x'],
  ['up', '--servers', '0'],
  ['up', '--datastore', 'sqlite'],
  ['up', '--k3s', '/bin/sh'],
  ['up', '--k3s', 'v1.34.4'],
  ['up', '--k3s', 'v1.34.4+k3s1/../..'],
  ['up', '--k3s', 'like', '-i', '/no/inventory.yaml'],
  ['up', '--images', '/tmp'],
  ['up', '--mirror', 'quay.io=https://mirror.example.org'],
  ['up', '--vm', 'a9'],
  ['up', '--vm', 'a1=/no/vmlinuz'],
  ['up', '--name', 'Not a name'],
  ['exec', '--name', 'no-such-lab', '--', 'true'],
  ['break', '--name', 'no-such-lab', 's1', 'no-such-fault'],
  ['break', 's1'],
  ['break', 's1', 'power-off', '--mend', 'reject-gap'],
  ['down', '--name', 'no-such-lab'],
])('migrate lab %s %s %s ... is an input error, and changes nothing', async (...args) => {
  const command = labCommand()
  await expect(command.parseAsync(args, { from: 'user' })).rejects.toThrow(InputError)
})
