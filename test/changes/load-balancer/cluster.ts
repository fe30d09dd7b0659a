import type { KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { readBalancers } from '../../../src/changes/load-balancer/read.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { factsWithoutSecrets } from '../../../src/model/facts/secrets.ts'
import { addressPool, advertisement, metalLbProgram, speakerRights } from '../../support/metallb-objects.ts'
import { someFacts } from '../../support/some-facts.ts'

export const programs = [metalLbProgram('speaker'), metalLbProgram('controller')]
export const lan = addressPool('lan', '192.168.77.240-192.168.77.250')
/** What most people have. */
export const usual = [...programs, lan, advertisement('all')]

/** The facts of a cluster whose API has these objects. */
export async function factsWith(...objects: KubeObject[]): Promise<Facts> {
  const list = async ({ kind }: { kind: string }) => [...objects, speakerRights].filter((one) => one.kind === kind)
  const api = { list } as unknown as KubeApi
  return { ...someFacts(), balancers: factsWithoutSecrets(await readBalancers(api)) }
}
