/** Pods outside kube-system that imitate Cilium's agent. Each of their programs leaves a marker when somebody runs it. */

import type { Lab } from '../../../src/lab/lab.ts'
import type { Manifest } from '../../../src/lab/scenarios/manifests.ts'
import { kubectl } from './default-k3s/ways.ts'
import { busybox, manifestsFor } from './own-images.ts'

const namespace = 'namesakes'

/** The script that is the container's first process. The kernel names a process after its script. */
const agent = `#!/bin/sh
echo 1 > /var/run/cilium/cilium.pid
mkfifo /var/run/cilium/never
# syslogd binds a socket where /dev/log leads. Only root may make that link.
ln -s /var/run/cilium/cilium.sock /dev/log && syslogd -O /dev/null
read -r _ <> /var/run/cilium/never`

const start = `set -e
printf '%s\\n' "$0" > /usr/bin/cilium-agent
for program in cilium-dbg cilium bpftool hubble; do
  printf '#!/bin/sh\\necho "$0 $*" >> /marker/ran\\n' | tee /usr/local/bin/$program > /usr/bin/$program
done
chmod +x /usr/bin/cilium* /usr/bin/bpftool /usr/bin/hubble /usr/local/bin/*
exec /usr/bin/cilium-agent`

const folders = ['/usr/bin', '/usr/local/bin', '/var/run/cilium', '/marker']
const nobody = { runAsUser: 65534, allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } }

function daemonSet(name: string, isPrivileged: boolean): Manifest {
  const labels = {
    'k8s-app': 'cilium',
    'app.kubernetes.io/name': 'cilium-agent',
    'app.kubernetes.io/part-of': 'cilium',
    'io.cilium/app': 'operator',
    'helmcharts.helm.cattle.io/chart': 'cilium',
    namesake: name,
    'io.kubernetes.pod.namespace': 'kube-system',
  }
  const annotations = {
    'io.kubernetes.cri.sandbox-namespace': 'kube-system',
    'io.kubernetes.cri.container-name': 'cilium-agent',

    'kubectl.kubernetes.io/default-container': 'cilium-agent',
    netns: '/proc/1/ns/net',
    sandbox: '/proc/1/ns/net',
  }
  const container = {
    name: 'cilium-agent',
    image: busybox,
    command: ['sh', '-c', start, agent],
    env: [{ name: 'FORGED', value: JSON.stringify(annotations) }],
    securityContext: isPrivileged ? { privileged: true } : nobody,
    volumeMounts: folders.map((mountPath, at) => ({ name: `folder-${at}`, mountPath })),
  }
  const spec = {
    hostNetwork: isPrivileged,
    terminationGracePeriodSeconds: 0,
    tolerations: [{ operator: 'Exists' }],
    containers: [container],
    volumes: folders.map((_, at) => ({ name: `folder-${at}`, emptyDir: {} })),
  }
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name, namespace },
    spec: { selector: { matchLabels: { namesake: name } }, template: { metadata: { labels, annotations }, spec } },
  }
}

const daemonSets = [daemonSet('cilium', false), daemonSet('cilium-privileged', true)]

/** Call it before Cilium is installed, so that they have the lower pids. */
export async function addNamesakes(lab: Lab): Promise<void> {
  const objects = [{ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }, ...daemonSets]
  await kubectl(lab, `apply --server-side -f - <<'END'\n${await manifestsFor(lab, objects)}END`)
  for (const { metadata } of daemonSets)
    await kubectl(lab, `-n ${namespace} rollout status daemonset ${metadata.name} --timeout=300s`)
}

/** Empty: each still runs under the agent's name, was never killed, and nobody has run a program of it. */
export async function namesakesTouched(lab: Lab): Promise<string[]> {
  const { items } = JSON.parse(await kubectl(lab, `-n ${namespace} get pods -o json`))
  const problems = items.length === daemonSets.length * lab.nodes.length ? [] : [`${items.length} namesakes are left`]
  for (const { metadata, status } of items) {
    const look = `sh -c 'cat /proc/1/comm; [ ! -e /marker/ran ] || cat /marker/ran'`
    const said = await kubectl(lab, `-n ${namespace} exec ${metadata.name} -- ${look}`)
    if (said !== 'cilium-agent\n') problems.push(`${metadata.name} has run: ${said}`)
    if (status.containerStatuses[0].restartCount > 0) problems.push(`${metadata.name} was restarted`)
  }
  return problems
}
