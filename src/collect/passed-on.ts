import { isDeepStrictEqual } from 'node:util'
import { editedArguments } from '../cluster/k3s/pending-flags.ts'
import { shownEntries, withShownArguments } from '../cluster/k3s/shown-flags.ts'
import type { Facts, NodeFacts } from '../model/facts/facts.ts'

/**
 * The entries of `kubelet-arg` and its like, in K3s' files and at its start. Facts hide their values, and must still tell whether one
 * was edited. So the values stay here, in memory, until both sides have been read.
 */
export class PassedOn {
  readonly #inFiles = new Map<string, Record<string, string[]>>()
  readonly #annotations = new Map<string, Record<string, string>>()
  readonly #edited = new Map<string, string[]>()

  /** @returns the facts with marks */
  ofFiles(node: string, k3s: NodeFacts['k3s']): NodeFacts['k3s'] {
    const { passedOn } = k3s
    if (passedOn === undefined) return k3s
    this.#inFiles.set(node, passedOn)
    this.#edited.delete(node)
    return { ...k3s, passedOn: shownEntries(passedOn) }
  }

  /** @returns the facts with marks */
  ofStart<Kube extends Pick<Facts['kube'], 'nodes'>>(kube: Kube): Kube {
    for (const { name, annotations } of kube.nodes) {
      if (annotations['k3s.io/node-args'] !== this.#annotations.get(name)?.['k3s.io/node-args'])
        this.#edited.delete(name)
      this.#annotations.set(name, annotations)
    }
    return { ...kube, nodes: kube.nodes.map(withShownArguments) }
  }

  /** The nodes with their `editedArguments`. */
  compared(nodes: Facts['nodes']): Facts['nodes'] {
    const entries = Object.entries(nodes).map(([name, node]) => {
      const [inFiles, annotations] = [this.#inFiles.get(name), this.#annotations.get(name)]
      if (inFiles === undefined || annotations === undefined || node.k3s === undefined) return [name, node]
      const edited = this.#edited.getOrInsertComputed(name, () => editedArguments(inFiles, annotations))
      const { editedArguments: former = [], ...k3s } = node.k3s
      if (isDeepStrictEqual(edited, former)) return [name, node]
      return [name, { ...node, k3s: { ...k3s, ...(edited.length > 0 && { editedArguments: edited }) } }]
    })
    return Object.fromEntries(entries)
  }
}
