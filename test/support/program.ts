/** The nodes' program for nodes of tests. */
import { cachedAt, openBuilds, programDigests } from '../../src/access/program/builds.ts'
import { withProgram } from '../../src/access/program/visit.ts'
import type { Node, Nodes } from '../../src/access/ssh/node.ts'

const architecture = process.arch === 'x64' ? 'amd64' : 'arm64'
export const digest = programDigests[architecture]
export const programs = '/var/lib/rancher/k3s/data/cni-migrate'
const builds = openBuilds(console.log)

export const buildProgram = () => builds(architecture)

/** They get it as nodes over SSH do. */
export const visited = (names: string[], get: (name: string) => Pick<Node, 'name' | 'run'>): Nodes =>
  withProgram({ names, get: (name) => get(name) as Node, close: async () => {} }, builds)

/** For a node that lasts for one script: lines of sh that put it there, and set `program`. /var/lib must be the node's own. */
export const placeProgram = `program=${programs}/${digest}.visit
mkdir -p ${programs}; gzip -dc '${cachedAt(digest)}' > $program; chmod +x $program`

/** Lines of sh that stand in for Cilium's agent: its socket, which is all that tells where its cilium-dbg is. */
export const agentSocket = `mkdir -p /run/cilium; mkfifo /run/listening
python3 -c 'import socket
one = socket.socket(socket.AF_UNIX); one.bind("/run/cilium/cilium.sock"); one.listen(); print(flush=True)
while True: one.accept()' </dev/null >/run/listening &
read _ </run/listening`
