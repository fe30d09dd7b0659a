/** An object of the Kubernetes API. Its other fields are not checked: parse them before use. */
export interface KubeObject {
  apiVersion: string
  kind: string
  metadata: {
    name: string
    namespace?: string
    uid?: string
    resourceVersion?: string
    creationTimestamp?: string
    deletionTimestamp?: string
    labels?: Record<string, string>
    annotations?: Record<string, string>
    finalizers?: string[]
  }
  [key: string]: unknown
}

/** Such as `{ apiVersion: 'apps/v1', kind: 'DaemonSet' }`. */
export interface KindRef {
  apiVersion: string
  kind: string
}

/** As the arguments of `create` and `patch`. */
export type Write =
  | { verb: 'create'; object: KubeObject }
  | { verb: 'patch'; kind: KindRef; name: string; namespace: string | undefined; patch: object }

export interface DeleteOptions {
  uid: string
  /** 0: at once, without waiting for the kubelet. */
  graceSeconds: number
}

/**
 * The Kubernetes API as this program uses it: through an SSH connection to any server that answers (client.ts). While planning,
 * only reads are allowed, as on nodes.
 */
export interface KubeApi {
  /**
   * @param options.most no further page is read once there are so many objects
   * @param options.mustBeServed a kind that the API does not serve throws KubeError 404, instead of giving no objects
   */
  list(
    kind: KindRef,
    options?: { namespace?: string; labelSelector?: string; most?: number; mustBeServed?: boolean },
  ): Promise<KubeObject[]>
  get(kind: KindRef, name: string, namespace?: string): Promise<KubeObject | null>
  create(object: KubeObject): Promise<KubeObject>
  /** JSON merge patch. */
  patch(kind: KindRef, name: string, namespace: string | undefined, patch: object): Promise<KubeObject>
  /** Asks with `dryRun=All`: the write passes admission and validation, and is not stored. So it is allowed while planning. */
  dryRun(write: Write): Promise<void>
  /** @throws KubeError 409 when the object has a resourceVersion and was changed since */
  replace(object: KubeObject): Promise<KubeObject>
  /**
   * An object that does not exist is fine.
   * @throws KubeError 409 when the object has another uid than `options.uid`
   */
  delete(kind: KindRef, name: string, namespace?: string, options?: DeleteOptions): Promise<void>
  /** Replaces a Namespace's `spec.finalizers`, which only its `finalize` subresource can do. Otherwise as `replace`. */
  finalize(namespace: KubeObject): Promise<void>
  /** Deletes a condition from a Node's status, such as `NetworkUnavailable`. One that does not exist is fine. */
  deleteNodeCondition(node: string, type: string): Promise<void>
  /** A GET of any path, such as /readyz?verbose. */
  raw(path: string): Promise<{ status: number; body: string }>
  /**
   * The JSON lines of an answer that goes on, until the API or the signal ends it. For watches: see watch.ts.
   * @param options.idleMs after this time without a line, it throws
   * @throws KubeError, KubeUnreachableError
   */
  follow(path: string, options: { idleMs: number; signal?: AbortSignal }): AsyncIterable<unknown>
  close(): Promise<void>
}

/** Where the API serves an object. */
export interface ObjectPlace {
  /** `v1`, `apps/v1` */
  apiVersion: string
  /** `deployments` */
  plural: string
  /** null: objects of this kind have no namespace. */
  namespace: string | null
  name: string
}

/** The API's path of an object. Without a name, of all objects of its kind in the namespace. */
export function objectPath({
  apiVersion,
  plural,
  namespace,
  name,
}: Omit<ObjectPlace, 'name'> & { name?: string }): string {
  const group = apiVersion.includes('/') ? ['apis', ...apiVersion.split('/')] : ['api', apiVersion]
  const within = namespace === null ? [] : ['namespaces', namespace]
  const parts = [...group, ...within, plural, ...(name === undefined ? [] : [name])]
  return `/${parts.map(encodeURIComponent).join('/')}`
}
