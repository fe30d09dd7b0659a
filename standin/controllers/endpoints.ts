import { matchesSelector } from '../api/selectors.ts'
import type { ApiObject } from '../context.ts'
import { type Action, isActive, isReady, ownerOf, target, type View } from './model.ts'

interface Address {
  ip: string
  nodeName?: string
  ready: boolean
  pod?: ApiObject
}
interface Port {
  name: string
  port: number
  protocol: string
}

/** An EndpointSlice for each Service with a selector. */
export function endpoints(view: View): Action[] {
  return view
    .all('services')
    .filter((service) => service.spec.selector && service.metadata.deletionTimestamp === undefined)
    .flatMap((service) => {
      const pods = view
        .all('pods')
        .filter(
          (pod) =>
            pod.metadata.namespace === service.metadata.namespace &&
            matchesSelector({ matchLabels: service.spec.selector }, pod.metadata.labels) &&
            isActive(pod) &&
            pod.status?.podIP,
        )
      const addresses = pods.map((pod) => ({
        ip: pod.status.podIP,
        nodeName: pod.spec.nodeName,
        ready: isReady(pod),
        pod,
      }))
      const ports = (service.spec.ports ?? []).map((port: ServicePort) => ({
        name: port.name ?? '',
        protocol: port.protocol,
        port: numberOf(port, pods[0]),
      }))
      return publish(view, service, addresses, ports)
    })
}

interface ServicePort {
  name?: string
  protocol: string
  port: number
  targetPort: number | string
}

function numberOf(port: ServicePort, pod: ApiObject | undefined): number {
  if (typeof port.targetPort === 'number') return port.targetPort
  const declared: { name?: string; containerPort: number }[] = (pod?.spec.containers ?? []).flatMap(
    (container: { ports?: object[] }) => container.ports ?? [],
  )
  return declared.find((one) => one.name === port.targetPort)?.containerPort ?? port.port
}

/** The API servers that have renewed their lease lately, behind the Service `default/kubernetes`. */
export function apiServerEndpoints(view: View): Action[] {
  const service = view
    .all('services')
    .find((one) => one.metadata.namespace === 'default' && one.metadata.name === 'kubernetes')
  if (!service) return []
  const alive = view.all('masterleases').filter((lease) => Date.parse(lease.renewTime) + 15_000 > view.now.getTime())
  const addresses = alive.map((lease) => ({ ip: lease.metadata.name, ready: true }))
  return publish(view, service, addresses, [{ name: 'https', port: 6443, protocol: 'TCP' }])
}

function publish(view: View, service: ApiObject, unsorted: Address[], ports: readonly Port[]): Action[] {
  const addresses = unsorted.toSorted((one, two) => one.ip.localeCompare(two.ip))
  const { name, namespace = '' } = service.metadata
  const old = view
    .all('endpointslices')
    .find(
      (slice) =>
        slice.metadata.labels?.['kubernetes.io/service-name'] === name && slice.metadata.namespace === namespace,
    )
  const wanted = {
    addressType: 'IPv4',
    endpoints: addresses.map((address) => ({
      addresses: [address.ip],
      conditions: { ready: address.ready, serving: address.ready, terminating: false },
      ...(address.nodeName === undefined ? {} : { nodeName: address.nodeName }),
      ...(address.pod === undefined ? {} : { targetRef: referenceTo(address.pod) }),
    })),
    ports,
  }
  if (old) {
    const isSame = Object.entries(wanted).every(([key, value]) => JSON.stringify(value) === JSON.stringify(old[key]))
    return isSame ? [] : [{ do: 'merge', collection: 'endpointslices', ...target(old), patch: wanted }]
  }
  const metadata = {
    name:
      namespace === 'default' && name === 'kubernetes' ? name : `${name}-${(service.metadata.uid ?? '').slice(0, 5)}`,
    namespace,
    labels: {
      'kubernetes.io/service-name': name,
      'endpointslice.kubernetes.io/managed-by': 'endpointslice-controller.k8s.io',
    },
    ownerReferences: ownerOf(service),
  }
  const object = { apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice', metadata, ...wanted }
  return [{ do: 'create', collection: 'endpointslices', object }]
}

const referenceTo = (pod: ApiObject) => ({ kind: 'Pod', ...target(pod), uid: pod.metadata.uid })
