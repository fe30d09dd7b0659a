import type { Lab } from '../../../../src/lab/lab.ts'
import { onNode, serverOf } from '../lab-access.ts'

export const kubectl = (lab: Lab, words: string): Promise<string> => onNode(lab, serverOf(lab), `k3s kubectl ${words}`)
