import { eachIsTold, on } from '../../runbooks/spoiled.ts'

eachIsTold([
  [
    'a server with a datastore of its own',
    on('s1', (node) => Object.assign(node.etcd ?? {}, { initialized: false })),
    'blocks',
    /s1 has SQLite, s2 has embedded etcd/,
  ],
  ['a slow disk', on('s1', (node) => Object.assign(node.etcd ?? {}, { walFsyncP99Ms: 45 })), 'warns', /up to 45 ms/],
  [
    'a disk that is far too slow',
    on('s1', (node) => Object.assign(node.etcd ?? {}, { walFsyncP99Ms: 900 })),
    'blocks',
    /up to 900 ms/,
  ],
  [
    'a disk whose speed is not known',
    on('s1', (node) => Object.assign(node.etcd ?? {}, { walFsyncP99Ms: null })),
    'unknown',
    /do not show how long its writes take/,
  ],
])
