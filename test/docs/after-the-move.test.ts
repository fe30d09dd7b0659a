import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { dropInPath } from '../../src/cluster/k3s/flag-edits.ts'

const page = readFileSync(new URL('../../docs/after-the-move.md', import.meta.url), 'utf8')

test('the page warns of k3s-killall.sh and of the scripts that call it, with what to do first', () => {
  const section = page.split('\n## ').find((one) => one.includes('k3s-killall.sh'))
  for (const text of ['k3s-uninstall.sh', 'k3s-agent-uninstall.sh', 'SSH', 'ip link delete cilium_host'])
    expect(section).toContain(text)
})

test('a new server gets the file that the move writes', () => {
  expect(page).toContain(dropInPath())
})
