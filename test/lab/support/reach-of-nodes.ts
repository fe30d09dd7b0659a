import type { Lab } from '../../../src/lab/lab.ts'

const addressOf = (lab: Lab, node: string) => lab.nodes.find((one) => one.name === node)?.address ?? ''

/** Whether sshd of a node takes a new connection of the operator's side. */
export async function reached(lab: Lab, node: string): Promise<boolean> {
  const argv = ['timeout', '2', 'bash', '-c', ': < "/dev/tcp/$0/22"', addressOf(lab, node)] as const
  return (await lab.run(argv)).code === 0
}
