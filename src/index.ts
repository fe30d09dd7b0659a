/** `cni-migrate` as a library: docs/library.md. Every name here keeps working in every later release. */
export * from './library/authoring.ts'
