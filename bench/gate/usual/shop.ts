/** The application of the usual cluster, which Argo CD deploys. Each of its clients logs one line for each success. */
import {
  app,
  cronJob,
  deployment,
  type Manifest,
  namespace,
  namespaceCalled,
  policy,
  service,
  tcp,
  tcpPort,
  toDns,
} from '../../../src/lab/scenarios/manifests.ts'
import { env, images, requesting, sharedVolume, withPodSpec } from './add-ons.ts'

export const shop = 'shop'
const named = (name: string) => ({ namespace: shop, name })
const sh = (script: string): string[] => ['sh', '-c', script]
const password = 'of-the-shop'
const login = env({ PGHOST: 'db', PGUSER: 'postgres', PGPASSWORD: password, PGCONNECT_TIMEOUT: '2' })
const psql = 'psql --no-psqlrc --quiet --tuples-only --no-align'
// Each line begins with its time. containerd's own would be late while K3s restarts.
const sqlOk = "extract(epoch from clock_timestamp()) || ' ok'"
const say = 'echo $EPOCHREALTIME'
const mayUseDb = { role: 'db-client' }

export const claim = (name: string, more: object = { accessModes: ['ReadWriteOnce'] }): Manifest => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: named(name),
  spec: { resources: { requests: { storage: '1Gi' } }, ...more },
})
export const mounted = { volumeMounts: [{ name: 'data', mountPath: '/data' }] }
export const volumeOf = (claimName: string) => ({ volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }] })

function database(): Manifest[] {
  const container = {
    name: 'db',
    image: images.postgres,
    env: env({ POSTGRES_PASSWORD: password, PGDATA: '/data/db' }),
    ports: [tcp(5432, 'sql')],
    readinessProbe: { tcpSocket: { port: 5432 } },
    ...mounted,
  }
  return [
    claim('db'),
    withPodSpec(deployment(named('db'), [requesting(container)], { nodes: ['s1'] }), volumeOf('db')),
    service(named('db'), [{ name: 'sql', port: 5432, targetPort: 5432 }]),
  ]
}

function website(): Manifest[] {
  const command = sh('mkdir /www; echo shop > /www/index.html; exec httpd -f -p 8080 -h /www')
  const backend = { service: { name: 'web', port: { number: 80 } } }
  const rules = [{ http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }]
  const container = { name: 'web', image: images.busybox, command, ports: [tcp(8080)] }
  return [
    deployment({ ...named('web'), replicas: 2 }, [container], { apart: true }),
    service(named('web'), [{ port: 80, targetPort: 8080 }]),
    { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata: named('web'), spec: { rules } },
  ]
}

/** All but the stranger cross from one node to the other. */
function clients(): Manifest[] {
  const sql = (name: string, script: string) => ({ name, image: images.postgres, env: login, command: sh(script) })
  const shell = (name: string, script: string) => ({ name, image: images.busybox, command: sh(script) })
  const session = `create table if not exists orders (id serial); insert into orders default values returning ${sqlOk} || ' ' || pg_backend_pid() \\watch 0.5`
  const fresh = sql('fresh', `while :; do timeout 3 ${psql} -c "select ${sqlOk}"; sleep 0.5; done`)
  const pooled = sql('pooled', `while :; do ${psql} <<'END'\n${session}\nEND\nsleep 0.5; done`)
  const writer = shell(
    'writer',
    `n=0; while :; do n=$((n+1)); echo $n | dd of=/data/$n status=none && ${say} ok $n; sleep 1; done`,
  )
  const stranger = shell(
    'stranger',
    `while :; do nc -w 1 $DB_SERVICE_HOST 5432 -e true && ${say} through || ${say} ok; sleep 0.5; done`,
  )
  const dump = `until pg_isready; do sleep 1; done; ${psql} -c 'select count(*) from orders'`
  const backup = cronJob({ ...named('backup'), schedule: '0 3 1 1 *' }, sql('backup', dump), undefined, {
    nodes: ['s2'],
  })
  Object.assign(Object(backup.spec?.jobTemplate).spec.template.metadata.labels, mayUseDb)
  return [
    deployment({ ...named('worker'), labels: mayUseDb }, [fresh, pooled].map(requesting), { nodes: ['s2'] }),
    deployment(named('stranger'), [stranger], { nodes: ['s2'] }),
    claim('shared', sharedVolume),
    withPodSpec(
      deployment(named('writer'), [requesting({ ...writer, ...mounted })], { nodes: ['s1'] }),
      volumeOf('shared'),
    ),
    backup,
  ]
}

function policies(): Manifest[] {
  const traefik = {
    namespaceSelector: namespaceCalled('kube-system'),
    podSelector: { matchLabels: { 'app.kubernetes.io/name': 'traefik' } },
  }
  const dbClients = { matchLabels: mayUseDb }
  const ingress = (name: string, from: object, port: number) =>
    policy(shop, name, {
      podSelector: app(name),
      policyTypes: ['Ingress'],
      ingress: [{ from: [from], ports: [tcpPort(port)] }],
    })
  // It needs policyCIDRMatchMode, which every tool that takes the release over must keep.
  const toApi = { to: [{ ipBlock: { cidr: '192.168.77.0/24' } }], ports: [tcpPort(6443)] }
  const toDb = { to: [{ podSelector: app('db') }], ports: [tcpPort(5432)] }
  return [
    policy(shop, 'closed', { podSelector: {}, policyTypes: ['Ingress'] }),
    ingress('web', traefik, 8080),
    ingress('db', { podSelector: dbClients }, 5432),
    policy(shop, 'db-clients', { podSelector: dbClients, policyTypes: ['Egress'], egress: [toDns, toDb, toApi] }),
  ]
}

export const shopObjects = (): Manifest[] => [namespace(shop), ...policies(), ...database(), ...website(), ...clients()]
