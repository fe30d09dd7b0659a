export const labDatastores = ['sqlite', 'etcd'] as const
export type LabDatastore = (typeof labDatastores)[number]
