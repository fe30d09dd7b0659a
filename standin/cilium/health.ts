import { spawn } from 'node:child_process'
import { readlink } from 'node:fs/promises'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import { attempt, ipBatch, run } from '../node/command.ts'
import type { Daemon } from './daemon.ts'
import { link } from './devices.ts'

function listen(
  port: number,
  address: string | undefined,
  answer: () => [number, string],
  signal: AbortSignal,
): Promise<void> {
  const server = createServer((_, response) => {
    const [code, body] = answer()
    response.writeHead(code, { 'content-type': 'application/json' }).end(body)
  })
  signal.addEventListener('abort', () => server.close(), { once: true })
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen(port, address, resolve)
  })
}

/** The agent's own health on 127.0.0.1:9879, which its readiness probe asks, and cilium-health on the node's 4240. */
export async function serveHealth(isReady: () => boolean, signal: AbortSignal): Promise<void> {
  await listen(9879, '127.0.0.1', () => (isReady() ? [200, '{"status":"ok"}'] : [503, '{"status":"starting"}']), signal)
  await listen(4240, undefined, () => [200, '{"nodes":[]}'], signal)
}

const responder =
  'use IO::Socket::INET; my $s = IO::Socket::INET->new(LocalPort => 4240, Listen => 16, ReuseAddr => 1) or die "$!";' +
  'while (my $c = $s->accept) { print $c "HTTP/1.0 200 OK\\r\\n\\r\\n{}"; close $c }'

/** A namespace without a name behind `lxc_health`, gone with the agent as the real one is. @returns its address */
export async function startHealthEndpoint({ endpoints, mtus }: Daemon, signal: AbortSignal): Promise<string> {
  await attempt(['ip', 'link', 'del', 'lxc_health'])
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', 'unshare', '--net', 'perl', '-e', responder], {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  signal.addEventListener('abort', () => child.kill('SIGKILL'), { once: true })
  const [{ pid }, { router }, ipv4] = [child, endpoints.node, endpoints.allocate()]
  if (pid === undefined || ipv4 === null) throw new Error('the health endpoint could not be started')
  await namespaceOf(pid)
  const [hostMac, mac, mtu] = ['02:00:00:00:00:01', '02:00:00:00:00:02', mtus.deviceMTU]
  await ipBatch([
    `link add lxc_health address ${hostMac} mtu ${mtu} up type veth peer name cilium address ${mac} mtu ${mtu} netns ${pid}`,
  ])
  await run(['nsenter', `--net=/proc/${pid}/ns/net`, 'ip', '-batch', '-'], {
    stdin: `addr add ${ipv4}/32 dev cilium\nlink set cilium up\nroute add ${router} dev cilium\nroute add default via ${router}\n`,
  })
  const index = (await link('lxc_health'))?.ifindex ?? 0
  const ends = { 'interface-name': 'lxc_health', 'interface-index': index, 'host-mac': hostMac, mac }
  await endpoints.build(endpoints.add({ ...ends, addressing: { ipv4 } }, null))
  return ipv4
}

/** Waits until the process has left this network namespace: `unshare` does that before it starts the responder. */
async function namespaceOf(pid: number): Promise<void> {
  const own = await readlink('/proc/self/ns/net')
  for (let left = 200; left > 0; left--) {
    if ((await readlink(`/proc/${pid}/ns/net`)) !== own) return
    await delay(10)
  }
  throw new Error('the health endpoint did not get a network namespace')
}
