/** Containers as containerd leaves them on a node, for scripts that look for Cilium's agent. Needs root. */
import { spawnSync } from 'node:child_process'

/**
 * Functions of sh, for a mount namespace with its own /run.
 * `bundle ID NAMESPACE NAME PID [JSON]` writes what containerd and runc do. JSON: more annotations, with a comma at the end.
 * `container ID NAMESPACE NAME PID [JSON]` also shows the process in the container's cgroup, and leaves the machine's cgroups alone.
 */
export const containerFunctions = `
bundles=/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io
bundle() {
  mkdir -p "$bundles/$1"
  printf '{"ociVersion":"1.2.1","annotations":{%s"io.kubernetes.cri.container-name":"%s","io.kubernetes.cri.container-type":"container","io.kubernetes.cri.sandbox-name":"cilium-x7k2p","io.kubernetes.cri.sandbox-namespace":"%s"},"linux":{}}' \\
    "\${5-}" "$3" "$2" > "$bundles/$1/config.json"
  printf %s "$4" > "$bundles/$1/init.pid"
}
container() {
  bundle "$@"
  echo "0::/kubepods.slice/kubepods-burstable.slice/cri-containerd-$1.scope" > "/run/cgroup-$1"
  mount --bind "/run/cgroup-$1" "/proc/$4/cgroup"
}
`

/**
 * `start ID NAMESPACE [JSON]` starts a process called cilium-agent in a container of that name, and sets `pid`.
 * The container has its own /mnt/bin, where cilium-dbg and bpftool add `ID PROGRAM` to /run/ran.
 */
const startFunction = `
start() {
  mkdir "/run/$1" && cp "$(command -v dash)" "/run/$1/cilium-agent" && mkfifo "/run/$1/started" "/run/$1/never"
  for program in cilium-dbg bpftool; do
    printf '#!/bin/sh\\necho %s %s >> /run/ran\\n' "$1" $program > "/run/$1/$program" && chmod +x "/run/$1/$program"
  done
  unshare --mount "/run/$1/cilium-agent" -c 'mount --bind "$0" /mnt/bin && echo > "$0/started"; read _ < "$0/never"' "/run/$1" &
  pid=$!
  read -r _ < "/run/$1/started"
  container "$1" "$2" cilium-agent $pid "\${3-}"
}
`

/** Runs a script with these functions, in namespaces of its own with an empty /run and /mnt. Its processes end with it. */
export function onContainerHost(script: string, env: Record<string, string> = {}): string {
  const input = `set -e
mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /mnt; mkdir /mnt/bin; : > /run/ran
export PATH=/mnt/bin:$PATH:/usr/sbin:/sbin
${containerFunctions}${startFunction}${script}`
  const options = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const ended = spawnSync('unshare', [...options, 'sh', '-c', input], {
    encoding: 'utf8',
    env: { ...process.env, ...env },
  })
  if (ended.status !== 0) throw new Error(`${ended.stderr}\n${ended.stdout}`)
  return ended.stdout
}
