import { describe, expect, test } from 'vitest'
import { shellFile } from '../../src/base/shell-file.ts'
import { machine } from '../collect/machine.ts'

const scriptOf = (file: string) => shellFile(import.meta.url, `../../src/${file}`)
const onNode = async (lines: string, file: string) =>
  (await machine('n1', {}).run({ argv: ['sh', '-c', lines, scriptOf(file)] })).stdout

describe('what is repeated on a node does not pile up', () => {
  test('uploads of the program that are cut short', async () => {
    const lines = `sum=$(echo whole | sha256sum | cut -c -64)
      for cut in 0 10 15; do echo whole | gzip | head -c $cut | sh -c "$0" put $sum || echo refused; done
      ls -A /var/lib/rancher/k3s/data`
    expect(await onNode(lines, 'access/program/put.sh')).toBe('refused\n'.repeat(3))
  })

  test("a guard's receipt, while each boot holds the agent down", async () => {
    const lines = `mkdir /run/guard; echo 'echo held | tee -a /run/boots' > /run/guard/at-boot
      ln -s fired /run/guard/decided; echo held > /run/guard/receipt
      for _ in 1 2 3; do sh -c "$0" boot /run/guard >/dev/null; done; wc -l < /run/boots; cat /run/guard/receipt`
    expect(await onNode(lines, 'changes/guard/boot.sh')).toBe('3\nheld\n')
  })
})
