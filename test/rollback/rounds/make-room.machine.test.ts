import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { quote } from '../../../src/base/quote.ts'
import { shellFile } from '../../../src/base/shell-file.ts'

const makeRoom = shellFile(import.meta.url, '../../../src/rollback/rounds/make-room.sh')

/** On file systems of its own, with Cilium's plugin. @returns what the script says, the free MiB in /run, and the plugins */
function afterFilling(...places: string[]) {
  const input = `set -e
mount -t tmpfs -o size=48m tmpfs /run
mount -t tmpfs -o size=96m tmpfs /opt
mkdir -p /opt/cni/bin
head -c 40M /dev/zero > /opt/cni/bin/cilium-cni
: > /opt/cni/bin/portmap
for place in ${places.join(' ')}; do cat /dev/zero > $place/filling 2>/dev/null || :; done
sh -c ${quote(makeRoom)} | xargs
df -Pm /run | awk 'NR == 2 { print $4 }'
ls -A /opt/cni/bin | xargs`
  const { status, stdout, stderr } = spawnSync('unshare', ['--mount', 'sh', '-s'], { input, encoding: 'utf8' })
  expect(status, stderr).toBe(0)
  return stdout.split('\n').slice(0, 3)
}

test('a node with room is left alone', () => {
  expect(afterFilling()).toEqual(['', '48', 'cilium-cni portmap'])
})

test('a full /run grows', () => {
  expect(afterFilling('/run')).toEqual(['run', '64', 'cilium-cni portmap'])
})

test("on a full disk, Cilium's plugin goes, and no other file", () => {
  expect(afterFilling('/opt')).toEqual(['disk', '48', 'portmap'])
})
