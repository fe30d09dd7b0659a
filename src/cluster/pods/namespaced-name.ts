/** `namespace/name`, of a pod or any other object. */
export const namespacedName = ({ namespace, name }: { namespace: string; name: string }): string =>
  `${namespace}/${name}`
