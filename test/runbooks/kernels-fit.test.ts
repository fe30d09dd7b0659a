import { both, cilium, eachIsTold, on } from './spoiled.ts'

eachIsTold([
  [
    'an old kernel',
    on('s1', (node) => {
      node.host.kernel = '4.19.0-27-amd64'
    }),
    'blocks',
    /needs 5\.4\.0 or later/,
  ],
  [
    'an old kernel for 1.18',
    both(
      cilium({ version: '1.18.6' }),
      on('s1', (node) => {
        node.host.kernel = '5.4.0-200-generic'
      }),
    ),
    'blocks',
    /needs 5\.10\.0 or later/,
  ],
  [
    'a processor',
    on('s1', (node) => {
      node.kernel.arch = 'armv7l'
    }),
    'blocks',
    /armv7l/,
  ],
  ['an unknown Cilium', cilium({ version: '1.99.0' }), 'unknown', /does not know what Cilium releases after/],
  [
    'an option',
    on('s1', (node) => {
      delete node.kernel.config?.options.CGROUP_BPF
    }),
    'blocks',
    /lacks CONFIG_CGROUP_BPF/,
  ],
  [
    'no configuration',
    on('s1', (node) => {
      node.kernel.config = null
    }),
    'unknown',
    /\/proc\/config\.gz/,
  ],
  [
    'modules not on the disk',
    on('s1', (node) => {
      node.kernel.missingModules = ['vxlan']
      Object.assign(node.host, { os: { id: 'ubuntu', version: '22.04' }, kernel: '5.15.0-1061-raspi' })
    }),
    'blocks',
    /linux-modules-extra-raspi/,
  ],
  [
    'bpffs',
    on('s1', (node) => {
      node.kernel.mounts = []
    }),
    'blocks',
    />> \/etc\/fstab/,
  ],
  [
    'a later rp_filter',
    on('s1', (node) => {
      node.kernel.lateRpFilter = ['/etc/sysctl.d/zz.conf']
    }),
    'blocks',
    /zz\.conf sets rp_filter and is read after/,
  ],
  [
    'a source filter that Cilium would switch off',
    on('s1', (node) => {
      node.kernel.sysctls['net.ipv4.conf.all.rp_filter'] = '1'
    }),
    'blocks',
    /forged source/,
  ],
  [
    'vmxnet3',
    on('s1', (node) => {
      node.kernel.drivers = { eth0: 'vmxnet3' }
    }),
    'warns',
    /vmxnet3/,
  ],
  [
    "a card's fault that is worked around for flannel's device",
    on('s1', ({ upkeep }) => Object.assign(upkeep, { flannelOffloads: ['/etc/rc.local'] })),
    'blocks',
    /rc.local sets the offloads .* do the same for cilium_vxlan/,
  ],
])
