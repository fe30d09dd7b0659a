import { eachIsTold, on } from './spoiled.ts'

eachIsTold([
  [
    'clocks',
    on('s1', (node) => {
      node.host.clockOffsetMs = 5000
    }),
    'warns',
    /synchronise them/,
  ],
  [
    'no room for the snapshot',
    on('s3', (node) => Object.assign(node.etcd ?? {}, { dbSizeBytes: 15 * 1024 ** 3 })),
    'blocks',
    /needs 32000 MiB for Cilium's images and the datastore's backup/,
  ],
])
