import { expect, test } from 'vitest'
import { mustRun } from '../../src/base/program.ts'
import { planNodes } from '../../src/lab/layout.ts'
import { sshConfigText } from '../../src/lab/ssh-config.ts'

/** Greets each client with the name $1, and hangs up. */
const server = `import socket, sys
listener = socket.create_server(("192.168.77.11", 22))
print(flush=True)
while True:
    client = listener.accept()[0]
    client.sendall(f"SSH-2.0-{sys.argv[1]}\\r\\n".encode())
    client.shutdown(socket.SHUT_WR)
    while client.recv(4096): pass
    client.close()`

/** The person's own network has a machine with s1's address too. Both networks are the test's own. */
const script = `mount -t tmpfs none /run; cd /run; cat > config; mkfifo listens
serve='ip link set lo up; ip address add 192.168.77.11/32 dev lo; python3 -c "$0" "$1" > listens & read _ < listens'
ip netns add lab-t-operator
sh -ec "$serve" "$0" stranger
nsenter --net=/run/netns/lab-t-operator sh -ec "$serve" "$0" lab
answer() { "$@" ssh -v -F config s1 2>&1 | sed -n 's/.*remote software version //p' | tr -d '\\r' | grep . || echo nobody; }
answer env
answer nsenter --net=/run/netns/lab-t-operator
ip netns delete lab-t-operator
answer env
sed -i '/^Match/,$d' config
answer env`

test("a lab's ssh_config reaches the lab from any shell, and nobody once the lab is gone", async () => {
  const apart = ['unshare', '--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'] as const
  const said = await mustRun([...apart, 'sh', '-ec', script, server], { stdin: sshConfigText('t', planNodes(1, 0)) })
  const [fromOutside, fromInside, afterDown, withoutTheProxy] = said.trim().split('\n')
  expect({ fromOutside, fromInside, afterDown, withoutTheProxy }).toEqual({
    fromOutside: 'lab',
    fromInside: 'lab',
    afterDown: 'nobody',
    withoutTheProxy: 'stranger',
  })
})
