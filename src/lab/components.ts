/** The packaged components of K3s, by their names in `--disable` (docs.k3s.io/installation/packaged-components). */
export const components = ['traefik', 'servicelb', 'metrics-server', 'local-storage'] as const
export type Component = (typeof components)[number]

interface Packaged {
  /** Without registry and tag. */
  images: readonly string[]
  /** Names of its pods and Services in kube-system. */
  objects: RegExp
}

const packaged: Record<Component, Packaged> = {
  traefik: {
    images: ['rancher/mirrored-library-traefik', 'rancher/klipper-helm'],
    objects: /^(helm-install-)?traefik(-|$)/,
  },
  servicelb: { images: ['rancher/klipper-lb'], objects: /^svclb-/ },
  'metrics-server': { images: ['rancher/mirrored-metrics-server'], objects: /^metrics-server(-|$)/ },
  'local-storage': { images: ['rancher/local-path-provisioner'], objects: /^local-path-provisioner-/ },
}

export interface Chosen {
  running: Component[]
  /** Wanted, but without these images. */
  lacking: { component: Component; images: string[] }[]
}

/**
 * K3s runs every component that is not disabled and has its images: the nodes reach no registry.
 * @param images full names, with tags
 */
export function chooseComponents(images: readonly string[], disabled: readonly Component[] = []): Chosen {
  const isThere = (image: string) => images.some((name) => `/${name}`.includes(`/${image}:`))
  const wanted = components
    .filter((component) => !disabled.includes(component))
    .map((component) => ({ component, images: packaged[component].images.filter((image) => !isThere(image)) }))
  return {
    running: wanted.filter(({ images }) => images.length === 0).map(({ component }) => component),
    lacking: wanted.filter(({ images }) => images.length > 0),
  }
}

/** Whether one of these components makes this pod or Service. */
export const isMadeBy = (running: readonly Component[], object: { namespace: string; name: string }): boolean =>
  object.namespace === 'kube-system' && running.some((component) => packaged[component].objects.test(object.name))

/** When the components serve: for each, an object in kube-system, and what `kubectl wait --for` takes. */
export function signsOfServing(running: readonly Component[]): (readonly [object: string, condition: string])[] {
  const available = 'condition=Available'
  const signs = [
    [['traefik'], 'deployment/traefik', available],
    [['traefik', 'servicelb'], 'service/traefik', 'jsonpath={.status.loadBalancer.ingress[0].ip}'],
    [['metrics-server'], 'apiservice/v1beta1.metrics.k8s.io', available],
    [['local-storage'], 'deployment/local-path-provisioner', available],
  ] as const
  return signs
    .filter(([needed]) => needed.every((component) => running.includes(component)))
    .map(([, object, condition]) => [object, condition])
}
