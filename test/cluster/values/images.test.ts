import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, test } from 'vitest'
import { imagesPresent } from '../../../src/cluster/pods/images-present.ts'
import { ciliumImages, imagesUsable } from '../../../src/cluster/values/images.ts'
import { imagesOfChart } from '../../../src/inventory/chart-images.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

function packed(values: string): Buffer {
  const folder = mkdtempSync(`${tmpdir()}/chart-`)
  try {
    mkdirSync(`${folder}/cilium`)
    writeFileSync(`${folder}/cilium/values.yaml`, values)
    return execFileSync('tar', ['-czf', '-', '-C', folder, 'cilium'])
  } finally {
    rmSync(folder, { recursive: true })
  }
}

const images = imagesOfChart(
  packed('image: {useDigest: true, digest: "sha256:aa"}\noperator: {image: {genericDigest: "sha256:bb"}}'),
)
const cilium = { ...someInventory.cilium, chart: { path: 'c.tgz', sha256: 'c', ...(images && { images }) } }
const byTag = ['quay.io/cilium/cilium:v1.17.6', 'quay.io/cilium/operator-generic:v1.17.6']

function factsWith(images: string[]) {
  const facts = someFacts()
  Object.assign(facts.nodes.s1 ?? {}, { images })
  return facts
}

test('an image from an archive, with the tag but another digest, is pulled again', () => {
  const facts = factsWith([...byTag, 'quay.io/cilium/cilium@sha256:00', 'quay.io/cilium/operator-generic@sha256:bb'])
  const change = imagesPresent.diff(facts, 's1', ciliumImages(cilium))
  expect(change).toEqual({ missing: [`${byTag[0]}@sha256:aa`] })
  expect(change && imagesPresent.fingerprint(change)).toEqual([byTag[0]])
  expect(imagesUsable(facts, cilium)).toMatchObject([{ level: 'warns', fix: expect.stringContaining('useDigest') }])
})

test('without digests the tag counts', () => {
  const image = { useDigest: false }
  const own = { ...cilium, values: { image, operator: { image } } }
  expect(ciliumImages(own)).toEqual(byTag)
  expect(imagesUsable(factsWith(byTag), own)).toMatchObject([{ level: 'fine' }])
})

test('the digests of a chart from a repository are not known, so a copy on a node is in doubt', () => {
  expect(imagesUsable(factsWith([]), someInventory.cilium)).toMatchObject([{ level: 'fine' }])
  expect(imagesUsable(factsWith(byTag.slice(1)), someInventory.cilium)).toMatchObject([{ level: 'unknown' }])
})

test('a file that is no chart names no images', () => {
  expect(imagesOfChart(Buffer.from('no archive'))).toBeUndefined()
})
