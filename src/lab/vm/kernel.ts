import { closeSync, existsSync, openSync, readdirSync, readFileSync, readSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { FailedError, InputError, unlessThrown } from '../../base/errors.ts'
import { run } from '../../base/program.ts'
import { shellFile } from '../../base/shell-file.ts'
import { places } from '../layout.ts'
import { debianMirror } from '../rootfs.ts'
import { type DebianKernel, debianKernels, isDebianKernel } from './choice.ts'

const fetchScript = shellFile(import.meta.url, './fetch-kernel.sh')

export interface Kernel {
  /** As `uname -r` prints it. */
  release: string
  /** Its file, a bzImage. */
  image: string
  /** Their folder. undefined: it must have everything built in. */
  modules: string | undefined
  /** The file with its options, which pre-flight reads. */
  config: string | undefined
}

const headerBytes = 0x10200
const mostBytes = 512 * 2 ** 20

/** From the start of a bzImage (Linux' Documentation/arch/x86/boot.rst). undefined: it is none for 64 bits. */
export function releaseIn(header: Buffer): string | undefined {
  if (header.length < 0x238 || header.toString('latin1', 0x202, 0x206) !== 'HdrS') return undefined
  if ((header.readUInt16LE(0x236) & 1) === 0) return undefined
  const at = header.readUInt16LE(0x20e) + 0x200
  // It becomes part of paths.
  return /^(\d+\.\d+[\w.+~-]{0,60})[ \0]/.exec(header.toString('latin1', at, at + 80))?.[1]
}

/** A kernel's file, with the modules and options that lie where distributions put them. @throws InputError */
export function readKernel(file: string): Kernel {
  const wrong = (what: string, next: string) => new InputError(`--vm: the kernel ${file} ${what}`, { next })
  const names = Object.keys(debianKernels).join(', ')
  const stat = unlessThrown(() => statSync(file))
  if (!stat?.isFile()) throw wrong('is not a file', `Name a file such as /boot/vmlinuz, or one of: ${names}`)
  if (stat.size > mostBytes) throw wrong('is larger than 512 MB', 'Name a file such as /boot/vmlinuz.')
  const image = realpathSync(file)
  const release = releaseIn(headerOf(image))
  if (release === undefined) {
    throw wrong(
      'is not a Linux for x86-64 (bzImage)',
      'If it is a package, unpack it and name its boot/vmlinuz-*: dpkg-deb --extract PACKAGE FOLDER',
    )
  }
  const folder = dirname(image)
  // Fedora and RHEL keep the image among its modules.
  const modules = [`../lib/modules/${release}`, `../usr/lib/modules/${release}`, '.']
    .map((path) => join(folder, path))
    .find((path) => existsSync(`${path}/modules.builtin`))
  const config = [`config-${release}`, 'config'].map((name) => join(folder, name)).find(isFile)
  if (modules === undefined && config !== undefined && /=m$/m.test(readFileSync(config, 'utf8'))) {
    throw wrong(
      `needs its modules, but they are not in ${join(folder, '../lib/modules', release)}`,
      'Unpack the package with its modules into the same folder as its image.',
    )
  }
  return { release, image, modules, config }
}

const isFile = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isFile() === true

function headerOf(file: string): Buffer {
  const [header, open] = [Buffer.alloc(headerBytes), openSync(file, 'r')]
  try {
    return header.subarray(0, readSync(open, header))
  } finally {
    closeSync(open)
  }
}

/** The kernel of that name or file. Debian's is downloaded the first time. The cache must exist. */
export async function ensureKernel(named: string, say: (line: string) => void): Promise<Kernel> {
  if (!isDebianKernel(named)) return readKernel(named)
  const folder = `${places.cache}/kernel-${named}`
  if (!existsSync(folder)) await fetchKernel(named, folder, say)
  const image = readdirSync(`${folder}/boot`).find((name) => name.startsWith('vmlinuz-'))
  return readKernel(`${folder}/boot/${image}`)
}

async function fetchKernel(name: DebianKernel, folder: string, say: (line: string) => void): Promise<void> {
  const { suite, linux } = debianKernels[name]
  say(`unpacking Linux ${linux} of ${name} into ${folder}. This happens once: up to 120 MB from ${debianMirror}`)
  const script = ['sh', '-eu', '-c', fetchScript, 'fetch-kernel', folder, debianMirror, suite]
  const { code, stderr } = await run(['flock', `${places.cache}/kernel.lock`, ...script])
  if (code === 0) return
  throw new FailedError(
    `the kernel of ${name} could not be downloaded or unpacked:\n${stderr.trim().split('\n').slice(-5).join('\n')}`,
    {
      next: `Check that apt-get reaches ${debianMirror}. Or name a kernel's file: --vm NODE=FILE`,
    },
  )
}
