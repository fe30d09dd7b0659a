import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parseUnit } from '../../../src/cluster/k3s/unit.ts'

const show = readFileSync('test/fixtures/facts/systemctl-show-k3s.txt', 'utf8')
const command = (path: string) => `{ path=${path} ; argv[]=${path} ; ignore_errors=no ; pid=0 }`

test('what a stop of K3s ends: its own process, or more', () => {
  expect(parseUnit('k3s.service', show, '')).toMatchObject({ killMode: 'process', killers: [] })
  const killing = `${show}ExecStop=${command('/bin/true')}\nExecStopPost=${command('/usr/local/bin/k3s-killall.sh')}\n`
  expect(parseUnit('k3s.service', killing, '').killers).toEqual(['/usr/local/bin/k3s-killall.sh'])
})
