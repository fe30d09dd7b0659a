import { expect, test } from 'vitest'
import { deleteCertificates, giveCertificatesToHelm } from '../../../src/changes/release/certgen-secrets.ts'

/** The owner has brought the CA, and the Job has made one certificate with it. */
function cluster() {
  const writers = { 'cilium-ca': 'kubectl-create', 'hubble-server-certs': 'cilium-certgen' }
  const writes = []
  return {
    writes,
    get: async (_, name) =>
      writers[name] ? { metadata: { name, managedFields: [{ manager: writers[name] }] } } : null,
    patch: async (_, name, _namespace, { metadata }) => writes.push([name, metadata.annotations]),
    delete: async (_, name) => writes.push([name]),
  }
}

test("helm gets the Job's Secrets only with values that make it write them", async () => {
  const kube = cluster()
  for (const values of ['hubble: {enabled: false}', 'hubble: {tls: {auto: {method: cronJob}}}'])
    await giveCertificatesToHelm(kube, values)
  expect(kube.writes).toEqual([])
  await giveCertificatesToHelm(kube, 'hubble: {enabled: true}')
  expect(kube.writes).toEqual([
    ['hubble-server-certs', { 'meta.helm.sh/release-name': 'cilium', 'meta.helm.sh/release-namespace': 'kube-system' }],
  ])
})

test("an uninstall deletes the Job's Secrets, and leaves the owner's CA", async () => {
  const kube = cluster()
  await deleteCertificates(kube)
  expect(kube.writes).toEqual([['hubble-server-certs']])
})
