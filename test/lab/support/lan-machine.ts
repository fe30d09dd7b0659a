import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mustRun } from '../../../src/base/program.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { namespaceOf } from '../../../src/lab/layout.ts'

export const lanMachine = { address: '10.77.0.1', port: 8080 }

const webServer = `
require('node:http').createServer((_, answer) => answer.end('ok\\n')).listen(${lanMachine.port}, () => console.log('listening'))
process.stdin.on('end', process.exit).resume()`

/** A web server behind the lab's gateway, in a network namespace of its own. The gateway has no route to the pods. */
export async function startLanMachine(lab: Lab) {
  const child = spawn('unshare', ['--net', process.execPath, '-e', webServer])
  await once(child.stdout, 'data')
  const onGateway = (line: string) => mustRun(['ip', '-n', namespaceOf(lab.name, 'bridge'), ...line.split(' ')])
  const onMachine = (line: string) => mustRun(['nsenter', `--net=/proc/${child.pid}/ns/net`, 'ip', ...line.split(' ')])
  await onGateway(`link add lan type veth peer name eth0 netns ${child.pid}`)
  await onGateway('address add 10.77.0.254/24 dev lan')
  await onGateway('link set lan up')
  await onMachine('link set eth0 up')
  async function switchOn(): Promise<void> {
    await onMachine(`address replace ${lanMachine.address}/24 dev eth0`)
    await onMachine('route replace default via 10.77.0.254')
  }
  await switchOn()
  return { switchOn, switchOff: () => onMachine('address flush dev eth0'), stop: () => child.stdin.end() }
}
