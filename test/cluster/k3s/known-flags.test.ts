import { expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { useOf } from '../../../src/cluster/k3s/known-flags.ts'

/** The flags of `k3s server` and `k3s agent` in 1.32, as their help and source list them, hidden ones included. */
const in132 =
  'advertise-address advertise-port agent-token agent-token-file airgap-extra-registry alsologtostderr apiserver-bind-address apiserver-port bind-address cluster-cidr cluster-dns cluster-domain cluster-init cluster-reset cluster-reset-restore-path config container-runtime-endpoint data-dir datastore-cafile datastore-certfile datastore-endpoint datastore-keyfile debug default-local-storage-path default-runtime disable disable-agent disable-apiserver disable-apiserver-lb disable-cloud-controller disable-controller-manager disable-default-registry-endpoint disable-etcd disable-helm-controller disable-kube-proxy disable-network-policy disable-scheduler docker egress-selector-mode embedded-registry enable-pprof etcd-arg etcd-disable-snapshots etcd-expose-metrics etcd-s3 etcd-s3-access-key etcd-s3-bucket etcd-s3-bucket-lookup-type etcd-s3-config-secret etcd-s3-endpoint etcd-s3-endpoint-ca etcd-s3-folder etcd-s3-insecure etcd-s3-proxy etcd-s3-region etcd-s3-retention etcd-s3-secret-key etcd-s3-session-token etcd-s3-skip-ssl-verify etcd-s3-timeout etcd-snapshot-compress etcd-snapshot-dir etcd-snapshot-name etcd-snapshot-reconcile-interval etcd-snapshot-retention etcd-snapshot-schedule-cron flannel-backend flannel-cni-conf flannel-conf flannel-external-ip flannel-iface flannel-ipv6-masq helm-job-image https-listen-port image-credential-provider-bin-dir image-credential-provider-config image-service-endpoint kine-tls kube-apiserver-arg kube-cloud-controller-arg kube-cloud-controller-manager-arg kube-controller-arg kube-controller-manager-arg kube-proxy-arg kube-scheduler-arg kubelet-arg lb-server-port log node-external-dns node-external-ip node-internal-dns node-ip node-label node-name node-taint nonroot-devices pause-image prefer-bundled-bin private-registry protect-kernel-defaults resolv-conf rootless secrets-encryption secrets-encryption-provider selinux server service-cidr service-node-port-range servicelb-namespace snapshotter supervisor-metrics supervisor-port system-default-registry tls-san tls-san-security token token-file v vmodule vpn-auth vpn-auth-file with-node-id write-kubeconfig write-kubeconfig-group write-kubeconfig-mode'

/** What came later. Add a line for each release that has new flags, and judge them in known-flags.ts. */
const added = {
  '1.33': '',
  '1.34': 'helm-controller-arg',
  '1.35': '',
  '1.36': '',
  '1.37': 'apiserver-lb-policy etcd-snapshot-restrictions write-kubeconfig-name',
}

test.each([['1.32', in132], ...Object.entries(added)])('every flag of K3s %s is marked', (_version, names) => {
  const unmarked = names.split(' ').filter((name) => name !== '' && useOf(name) === 'unknown')
  expect(unmarked).toEqual([])
})

test('a flag that nobody has looked at is found, wherever it is set', () => {
  const sources = { role: 'server', args: [], files: [], env: [] } as const
  const args = ['--new-cni-mode', 'fast', '--docker', '--node-ip', '10.0.0.1', '--rootless=false']
  const { flags, others } = effectiveFlags({
    ...sources,
    args: args.map((text) => ({ text, from: 'unit' })),
    files: [{ path: 'config.yaml', text: 'other-new-flag: 1\ntls-san: [a]\n' }],
    env: [{ name: 'K3S_VPN_AUTH', value: '***', from: 'env' }],
  })
  expect(others).toEqual([
    { name: 'other-new-flag', from: 'config.yaml' },
    { name: 'new-cni-mode', from: 'unit' },
    { name: 'docker', from: 'unit' },
    { name: 'vpn-auth', from: 'env' },
  ])
  expect(flags['node-ip']?.value).toBe('10.0.0.1')
})
