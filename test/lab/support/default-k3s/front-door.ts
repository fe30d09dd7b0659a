import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mustRun } from '../../../../src/base/program.ts'
import {
  app,
  type Container,
  daemonSet,
  deployment,
  type Manifest,
  namespace,
  policy,
  server,
  service,
  tcp,
  tcpPort,
} from '../../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../../src/lab/scenarios/scenario.ts'

export const ports = { ingress: 80, loadBalancer: 8081, host: 9100 }
const apiGroup = 'practice.example.org'

interface Certificate {
  cert: string
  key: string
}

/** Every way into a cluster, in the namespace `web`: a LoadBalancer, an Ingress, a host port, a webhook, an aggregated API. */
export async function frontDoors(): Promise<Scenario> {
  const certificate = await selfSigned('extension.web.svc')
  return {
    summary: 'every way into a cluster',
    minNodes: 2,
    workload: (nodes, { server: { image } }) => ({
      pods: nodes.length + 4,
      objects: [...site(image), ...extension(image, certificate)],
      trouble: registrations(certificate),
    }),
  }
}

const named = (name: string) => ({ namespace: 'web', name })

function site(image: string): Manifest[] {
  const saying = (name: string, port = tcp(8080)): Container[] => {
    const command = ['sh', '-c', `mkdir -p /www; echo ${name} > /www/index.html; exec httpd -f -p 8080 -h /www`]
    return [server(name, { image, command }, [port])]
  }
  const shop = service(named('shop'), [{ port: ports.loadBalancer, targetPort: 8080 }])
  const backend = { service: { name: 'shop', port: { number: ports.loadBalancer } } }
  return [
    namespace('web'),
    daemonSet(named('hello'), saying('hello', { ...tcp(8080), hostPort: ports.host })),
    deployment({ ...named('shop'), replicas: 2 }, saying('shop'), { apart: true }),
    { ...shop, spec: { ...shop.spec, type: 'LoadBalancer' } },
    {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'Ingress',
      metadata: named('shop'),
      spec: { rules: [{ http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }] },
    },
    deployment(named('db'), saying('db')),
    service(named('db'), [{ port: 80, targetPort: 8080 }]),
    policy('web', 'db', {
      podSelector: app('db'),
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: app('shop') }], ports: [tcpPort(8080)] }],
    }),
  ]
}

/** No image of K3s can serve a webhook. So busybox borrows Node.js, with its libraries, from the lab's node. */
function extension(image: string, { cert, key }: Certificate): Manifest[] {
  const start = 'ln -sf usr/lib usr/lib64 /host/; exec chroot /host /usr/lib/migrate-lab/bin/node -e "$PROGRAM"'
  const variables = { PROGRAM: readFileSync(new URL('./extension.cjs', import.meta.url), 'utf8'), CERT: cert, KEY: key }
  const container = {
    ...server('extension', { image, command: ['sh', '-c', start] }, [tcp(8443)]),
    env: Object.entries({ ...variables, GROUP: apiGroup }).map(([name, value]) => ({ name, value })),
    volumeMounts: [{ name: 'usr', mountPath: '/host/usr', readOnly: true }],
    readinessProbe: { tcpSocket: { port: 8443 }, periodSeconds: 1 },
  }
  const made = deployment(named('extension'), [container])
  const { template } = made.spec as { template: { spec: object } }
  Object.assign(template.spec, { volumes: [{ name: 'usr', hostPath: { path: '/usr' } }] })
  return [made, service(named('extension'), [{ port: 443, targetPort: 8443 }])]
}

function registrations({ cert }: Certificate): Manifest[] {
  const reached = { service: named('extension'), caBundle: Buffer.from(cert).toString('base64') }
  const api = {
    apiVersion: 'apiregistration.k8s.io/v1',
    kind: 'APIService',
    metadata: { name: `v1.${apiGroup}` },
    spec: { group: apiGroup, version: 'v1', groupPriorityMinimum: 100, versionPriority: 100, ...reached },
  }
  const webhook = {
    name: `reviewed.${apiGroup}`,
    admissionReviewVersions: ['v1'],
    sideEffects: 'None',
    failurePolicy: 'Fail',
    clientConfig: reached,
    namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'web' } },
    rules: [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['configmaps'] }],
  }
  const webhooks = {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: 'ValidatingWebhookConfiguration',
    metadata: { name: 'extension' },
    webhooks: [webhook],
  }
  return [api, webhooks]
}

async function selfSigned(name: string): Promise<Certificate> {
  const dir = mkdtempSync(join(tmpdir(), 'certificate-'))
  try {
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', join(dir, 'key')]
    const subject = ['-subj', `/CN=${name}`, '-addext', `subjectAltName=DNS:${name}`]
    const cert = await mustRun(['openssl', 'req', '-x509', ...key, ...subject])
    return { cert, key: readFileSync(join(dir, 'key'), 'utf8') }
  } finally {
    rmSync(dir, { recursive: true })
  }
}
