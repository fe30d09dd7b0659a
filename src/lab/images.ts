/** What a container runs. */
export interface Program {
  image: string
  command?: string[]
}

/** The images of the workload. `dns` is absent where K3s deploys its own. */
export interface Images {
  server: Program
  /** Listens on these TCP ports. */
  listening(ports: readonly number[]): Program
  job: Program
  dns?: Program
}

/** @param busybox the name of its image in the nodes' archives. Absent: a kit, which has every image */
export function imagesOf(busybox?: string): Images {
  if (busybox === undefined) {
    const server = { image: 'docker.io/library/nginx:1.27.5-alpine' }
    return {
      server,
      listening: (ports) => (ports.length === 0 ? { ...server, command: ['tail', '-f', '/dev/null'] } : server),
      job: { image: 'docker.io/library/busybox:1.37.0', command: ['true'] },
      dns: { image: 'docker.io/rancher/mirrored-coredns-coredns:1.12.3' },
    }
  }
  const listening = (ports: readonly number[]): Program => {
    const servers = ports.map((port) => `httpd -p ${port};`)
    return { image: busybox, command: ['sh', '-c', [...servers, 'tail -f /dev/null'].join(' ')] }
  }
  return { server: listening([8080]), listening, job: { image: busybox, command: ['true'] } }
}
