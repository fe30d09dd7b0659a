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
    'clocks so far apart that new tokens are refused',
    on('s1', (node) => {
      node.host.clockOffsetMs = 90_000
    }),
    'blocks',
    /synchronise them/,
  ],
  [
    'a full disk',
    on('a1', (node) => {
      node.host.disks = [{ path: '/', freeBytes: 10, totalBytes: 20 }]
    }),
    'blocks',
    /free some space/,
  ],
  [
    'no room for the snapshot',
    on('s3', (node) => Object.assign(node.etcd ?? {}, { dbSizeBytes: 15 * 1024 ** 3 })),
    'blocks',
    /needs 32000 MiB for Cilium's images and the datastore's backup/,
  ],
  [
    'a name that does not resolve',
    on('s1', (node) => {
      node.host.resolves = { s2: null }
    }),
    'warns',
    /s2 does not resolve/,
  ],
  [
    'bash missing',
    on('s1', (node) => {
      node.host.commands.bash = false
    }),
    'blocks',
    /has bash on s1: apt-get install bash$/,
  ],
])
