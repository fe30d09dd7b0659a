import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { InputError } from '../../../src/base/errors.ts'
import { projectKit, releaseAbilities } from '../../../src/lab/kit.ts'
import { planNodes } from '../../../src/lab/layout.ts'
import { addVm, kernelsOfNodes, type VmChoice } from '../../../src/lab/vm/choice.ts'
import { readKernel, releaseIn } from '../../../src/lab/vm/kernel.ts'
import { checkVms } from '../../../src/lab/vm/prepare.ts'

const chosen = (...words: string[]) => words.reduce<VmChoice>((others, word) => addVm(word, others), new Map())
const nodes = planNodes(1, 2)

test('a node that is named has its kernel, and the others that of all', () => {
  const kernels = (...words: string[]) => Object.fromEntries(kernelsOfNodes(chosen(...words), nodes))
  expect(kernels('a1')).toEqual({ a1: 'debian-12' })
  expect(kernels('a2=/k/a=b', 'all=debian-11')).toEqual({ s1: 'debian-11', a1: 'debian-11', a2: '/k/a=b' })
})

test.each([
  [[''], /expected a node/],
  [['debian-12'], /expected a node/],
  [['a1='], /expected a node/],
  [['a1,a2'], /expected a node/],
  [['a1', 'a1=debian-11'], /names a1 twice/],
  [['a3'], /a3: the lab has no such node/],
  [['a1=debian-9'], /debian-9 is not a file/],
  [['a1=toString'], /toString is not a file/],
  [['a1=/dev/zero'], /is not a file/],
  [['a1=/bin/sh'], /is not a Linux for x86-64/],
])('--vm %j is refused', (words, why) => {
  const check = () => checkVms(chosen(...words), nodes, releaseAbilities)
  expect(check).toThrow(InputError)
  expect(check).toThrow(why)
})

test('a kit runs on no virtual machine', () => {
  expect(() => checkVms(chosen('a1'), nodes, projectKit() ?? {})).toThrow(/needs a real K3s/)
})

function header(version: string, flags = 1): Buffer {
  const bytes = Buffer.alloc(0x1000)
  bytes.write('HdrS', 0x202)
  bytes.writeUInt16LE(0x600, 0x20e)
  bytes.writeUInt16LE(flags, 0x236)
  bytes.write(version, 0x800)
  return bytes
}

test('the release is read from the header of a kernel for 64 bits, and can be no path', () => {
  expect(releaseIn(header('5.14.0-427.el9.x86_64 (mockbuild@host) #1'))).toBe('5.14.0-427.el9.x86_64')
  expect(releaseIn(header('6.1.0 (a@b)', 0))).toBeUndefined()
  expect(releaseIn(header('6.1/../../etc (a@b)'))).toBeUndefined()
  expect(releaseIn(header('6.1.0 (a@b)').subarray(0, 0x220))).toBeUndefined()
  expect(releaseIn(header('6.1.0 (a@b)').subarray(0, 0x400))).toBeUndefined()
})

function unpacked(image: string, others: Record<string, string>): string {
  const dir = mkdtempSync(join(tmpdir(), 'kernel-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  for (const [path, content] of Object.entries({ ...others, [image]: header('6.1.0-9 (a@b)') })) {
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), content)
  }
  return dir
}

test.each([
  ['boot/vmlinuz', 'boot/config-6.1.0-9', 'lib/modules/6.1.0-9'],
  ['boot/vmlinuz', 'boot/config-6.1.0-9', 'usr/lib/modules/6.1.0-9'],
  ['lib/modules/6.1.0-9/vmlinuz', 'lib/modules/6.1.0-9/config', 'lib/modules/6.1.0-9'],
])('the kernel %s has its options in %s and its modules in %s', (image, config, modules) => {
  const dir = unpacked(image, { [config]: 'CONFIG_EXT4_FS=m\n', [`${modules}/modules.builtin`]: '' })
  expect(readKernel(join(dir, image))).toMatchObject({ config: join(dir, config), modules: join(dir, modules) })
})

test('a kernel without its modules is refused, unless it needs none', () => {
  const read = (options: string) => readKernel(join(unpacked('vmlinuz', { 'config-6.1.0-9': options }), 'vmlinuz'))
  expect(() => read('CONFIG_EXT4_FS=m\n')).toThrow(/needs its modules, but they are not in .*lib\/modules\/6\.1\.0-9/)
  expect(read('CONFIG_EXT4_FS=y\n').modules).toBeUndefined()
})
