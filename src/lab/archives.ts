import { z } from 'zod'
import { InputError, unlessThrown } from '../base/errors.ts'
import { parseJson } from '../base/nesting.ts'
import { run } from '../base/program.ts'
import { installMissing } from './host.ts'

/** What archives of images hold. */
export interface Contents {
  /** With their tags: `docker.io/rancher/klipper-lb:v0.4.17`. */
  names: string[]
  /** `sha256:...`. K3s finds an imported image also by this digest (retagImages in its containerd.go). */
  digests: string[]
}

/** The archives that K3s imports from agent/images when it starts (docs.k3s.io/installation/airgap). */
const unpackers = [
  [/\.tar$/, null],
  [/\.tar\.zstd?$/, 'zstd'],
  [/\.(tar\.gz|tgz)$/, 'gzip'],
  [/\.tar\.lz4$/, 'lz4'],
  [/\.(tar\.bz2|tbz)$/, 'bzip2'],
] as const

export const isArchive = (name: string): boolean => unpackers.some(([ending]) => ending.test(name))
/** null: it is not compressed. */
export const unpackerOf = (name: string): string | null => unpackers.find(([ending]) => ending.test(name))?.[1] ?? null

/** An archive lists its images as Docker does, as OCI does, or both. */
const dockerList = z.array(z.object({ RepoTags: z.array(z.string()).nullish() }))
const ociList = z.object({
  manifests: z.array(z.object({ digest: z.string(), annotations: z.record(z.string(), z.string()).default({}) })),
})

/** @throws InputError for a file that is no archive of images */
export async function contentsOf(archives: readonly string[], say: (line: string) => void): Promise<Contents> {
  const programs = [...new Set(archives.flatMap((archive) => unpackerOf(archive) ?? []))]
  const packages = programs.map((name) => [name, `/usr/bin/${name}|/bin/${name}`] as const)
  await installMissing(packages, 'they unpack archives of images', say)
  const all = await Promise.all(archives.map(contentsOfOne))
  return { names: all.flatMap(({ names }) => names), digests: all.flatMap(({ digests }) => digests) }
}

async function contentsOfOne(archive: string): Promise<Contents> {
  const [docker, oci] = await Promise.all([
    listIn(archive, 'manifest.json', dockerList),
    listIn(archive, 'index.json', ociList),
  ])
  if (docker === undefined && oci === undefined) {
    throw new InputError(`${archive} is not an archive of images: tar finds no manifest.json or index.json in it`, {
      next: 'Download it again, or take it out of its folder.',
    })
  }
  const manifests = oci?.manifests ?? []
  const annotated = manifests.flatMap(
    ({ annotations }) =>
      annotations['io.containerd.image.name'] ?? annotations['org.opencontainers.image.ref.name'] ?? [],
  )
  return {
    names: [...(docker ?? []).flatMap(({ RepoTags }) => RepoTags ?? []), ...annotated],
    digests: manifests.map(({ digest }) => digest),
  }
}

/** undefined: the archive has no such file that can be read. */
async function listIn<T>(archive: string, file: string, schema: z.ZodType<T>): Promise<T | undefined> {
  const unpacker = unpackerOf(archive)
  const { stdout } = await run([
    'tar',
    '--extract',
    '--to-stdout',
    '--force-local',
    '--file',
    archive,
    ...(unpacker === null ? [] : ['--use-compress-program', unpacker]),
    // Some programs write ./index.json.
    '--occurrence=1',
    '--no-anchored',
    file,
  ])
  return unlessThrown(() => schema.parse(parseJson(stdout)))
}
